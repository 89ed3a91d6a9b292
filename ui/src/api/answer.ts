import { useEffect, useState } from "preact/hooks";
import { type Result, useResult } from "../lib/result";
import { ApiError, get, messageOf } from "./http";

/** retryDelay is the pause before the page repeats a request, in ms. */
export const retryDelay = 2000;

/**
 * useAnswer is useResult for a request that changes nothing. It asks again while the error is transient, so that a page does not
 * report an outage that is over. The result is not pending meanwhile.
 */
export function useAnswer<T>(key: string, load: () => Promise<T>): Result<T> {
  const [attempt, setAttempt] = useState(0);
  const { data, pending } = useResult<{ key: string; data?: T; error?: unknown }>(`${attempt} ${key}`, () =>
    load().then(
      (data) => ({ key, data }),
      (error) => ({ key, error }),
    ),
  );
  useEffect(() => {
    if (pending || !(data?.error instanceof ApiError && data.error.transient)) return;
    const timer = setTimeout(() => setAttempt(attempt + 1), retryDelay);
    return () => clearTimeout(timer);
  }, [pending, data]);
  return { data: data?.data, error: data?.error, pending: data?.key !== key };
}

/**
 * useFailure returns the message for the error of a request that only the user may repeat, or "" for undefined. If the master did not
 * answer, the message changes once a master answers again.
 */
export function useFailure(error: unknown): string {
  const [over, setOver] = useState<unknown>();
  useEffect(() => {
    if (!(error instanceof ApiError && error.status === 0)) return;
    const ask = async () => {
      await get("session");
      clearInterval(timer);
      setOver(error);
    };
    const timer = setInterval(() => ask().catch(() => {}), retryDelay);
    return () => clearInterval(timer);
  }, [error]);
  if (error === undefined) return "";
  return over === error ? "The request got no answer, but the master is back now." : messageOf(error);
}
