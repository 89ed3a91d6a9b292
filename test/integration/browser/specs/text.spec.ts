// The page's pure functions for hostile text. They need no browser.

import { execFileSync } from "node:child_process";
import { expect, test } from "@playwright/test";
import { amountText, parseAmount } from "../../../../ui/src/actions/amounts";
import { commandLine, forTeam } from "../../../../ui/src/actions/commands";
import { freedText } from "../../../../ui/src/actions/scale";
import { plain, spans } from "../../../../ui/src/logs/ansi";
import { LogBuffer, maxCharacters, maxLineLength, maxLines } from "../../../../ui/src/logs/buffer";
import { addressOf } from "../../../../ui/src/services/address";

const texts = (buffer: LogBuffer) => buffer.snapshot().map((line) => line.text);

test("a real shell passes hostile names to mezzo unchanged", () => {
  const received = (line: string) =>
    execFileSync("sh", ["-c", `mezzo() { printf '%s\\n' "$@"; }; ${line}`], { encoding: "utf8" })
      .split("\n")
      .slice(0, -1);
  for (const name of ["a b", "it's", "$(echo x)", "`echo x`", "a;b", "*", "~", "\\'; echo x #", '"', "é"]) {
    expect(received(commandLine(["kill"], [name], { role: name }))).toEqual(["kill", name, `--role=${name}`]);
  }
  expect(received(commandLine(["kill"], ["--master=evil"], { grace: "1s" }))).toEqual(["kill", "--grace=1s", "--", "--master=evil"]);
  expect(received(commandLine(["quota"], ["a"], { limit: "", force: true, to: undefined }))).toEqual(["quota", "a", "--limit=", "--force"]);
});

test("the commands of a message get its team, if they act on one", () => {
  expect(forTeam("run `mezzo logs a/b`, and then `mezzo up`", "shop")).toBe("run `mezzo logs a/b --team=shop`, and then `mezzo up --team=shop`");
  for (const text of ["`mezzo volumes rm v --team shop`", "`mezzo agents rm h1`", "mezzo stops it"]) expect(forTeam(text, "shop")).toBe(text);
  expect(forTeam("`mezzo logs a/b`", undefined)).toBe("`mezzo logs a/b`");
});

test("amounts have the units of mezzo roles quota set", () => {
  expect(["512", "1.5G", "2 GiB", "1tb", "512k"].map((text) => parseAmount("mem", text))).toEqual([512, 1536, 2048, 1 << 20, 0.5]);
  for (const text of ["2G", "-1", "1e9", "", "1,5"]) expect(parseAmount("cpus", text), text).toBeNaN();
  for (const value of [0, 0.5, 1536, 2048]) expect(parseAmount("mem", amountText("mem", value))).toBe(value);
});

test("lines do not depend on how the output is cut into pieces", () => {
  const output = "one\r\ntwo\rthree\n\nfour";
  for (let cut = 0; cut <= output.length; cut++) {
    const buffer = new LogBuffer();
    buffer.add("a", "stdout", output.slice(0, cut));
    buffer.add("a", "stdout", output.slice(cut));
    expect(texts(buffer), `cut at ${cut}`).toEqual(["one", "two", "three", "", "four"]);
  }
  const buffer = new LogBuffer();
  buffer.add("a", "stdout", "he");
  buffer.add("a", "stderr", "oops\n");
  buffer.add("b", "stdout", "other\n");
  buffer.add("a", "stdout", "llo\n");
  expect(texts(buffer)).toEqual(["oops", "other", "hello"]);
});

test("lines are merged by the time of their beginning, and each stream keeps its order", () => {
  const at = (...times: number[]) => times.map((unix_millis, line) => ({ line, unix_millis }));
  const buffer = new LogBuffer();
  buffer.add("a", "stdout", "a10\na30\na4", at(10, 30, 40));
  buffer.add("a", "stdout", "0\nclock set back\n", at(60, 5));
  expect(texts(buffer)).toEqual(["a10", "a30", "a40", "clock set back"]);
  buffer.add("b", "stdout", "unknown\nb20\nb20\nb35\n", [{ line: 1, unix_millis: 20 }, { line: 3, unix_millis: 35 }]);
  expect(texts(buffer)).toEqual(["unknown", "a10", "b20", "b20", "a30", "b35", "a40", "clock set back"]);
  expect(buffer.snapshot().map((line) => line.time)).toEqual([undefined, 10, 20, 20, 30, 35, 40, 5]);
  expect(buffer.snapshot().map((line) => line.id)).toEqual([0, 1, 2, 3, 4, 5, 6, 7]);
});

test("the streams of a task keep their agent's order when its clock is set back", () => {
  const buffer = new LogBuffer();
  buffer.add("a", "stdout", "first\n", [{ line: 0, unix_millis: 50 }], true);
  buffer.add("a", "stderr", "second\n", [{ line: 0, unix_millis: 5 }], true);
  expect(texts(buffer)).toEqual(["first", "second"]);
});

test("only a port that a browser can reach is a link", () => {
  expect(addressOf("8080:80/tcp", "n1").url).toBe("http://n1:8080/");
  expect(addressOf("10.0.0.7:8443:443/tcp", "n1").url).toBe("https://10.0.0.7:8443/");
  expect(addressOf("127.0.0.1:8080:80/tcp", "n1")).toEqual({ text: "127.0.0.1:8080 on n1" });
  expect(addressOf("8080:80/tcp")).toEqual({ text: "8080:80/tcp" });
  for (const port of ["5353:5353/udp", "15432:5432/tcp", "0:80/tcp"]) expect(addressOf(port, "n1").url, port).toBeUndefined();
  for (const host of ["evil.example/x", "a@b", "a#"]) expect(addressOf("8080:80/tcp", host).url, host).toBeUndefined();
});

test("scaling down frees what the tasks have reserved", () => {
  const [small, large] = [{ cpus: 0.1, mem_bytes: 64 << 20 }, { cpus: 0.2, mem_bytes: 512 << 20 }];
  expect(freedText([large, large, large], 1)).toMatch(/stops 2 replicas, and frees 0.4 CPUs, 1\sGiB memory/);
  expect(freedText([large, small], 1)).toMatch(/at least 0.1 CPUs, 64\sMiB memory and at most 0.2 CPUs, 512\sMiB/);
  expect(freedText([large], 1)).toBe("No task stops.");
});

test("the buffer stays bounded, also without line breaks", () => {
  for (const piece of ["\n".repeat(5000), "x".repeat(100_000), "x\r".repeat(5000)]) {
    const buffer = new LogBuffer();
    for (let i = 0; i < 50; i++) buffer.add("a", "stdout", piece);
    expect(buffer.dropped).toBe(true);
    expect(texts(buffer).length).toBeLessThanOrEqual(maxLines + 1);
    expect(texts(buffer).join("").length).toBeLessThanOrEqual(maxCharacters + maxLineLength);
  }
});

test("escape sequences give colours, and nothing else", () => {
  expect(spans("a\x1b[1;31mb\x1b[0mc\x1b[38;5;31md")).toEqual([
    { text: "a", style: "" },
    { text: "b", style: "ansi-red ansi-bold" },
    { text: "c", style: "" },
    { text: "d", style: "" },
  ]);
  expect(plain("\x1b[2J\x1b]8;;javascript:x\x07link\t\b\u202egpj.exe")).toBe("link\t\ufffd\ufffdgpj.exe");
  const rainbow = "\x1b[31ma\x1b[32mb".repeat(200);
  expect(spans(rainbow).length).toBeLessThan(30);
  expect(
    spans(rainbow)
      .map((span) => span.text)
      .join(""),
  ).toBe("ab".repeat(200));
});
