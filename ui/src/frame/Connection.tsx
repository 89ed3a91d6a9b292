import { outage, reconnect } from "../api/watch";
import { Notice, Status } from "../components";
import { useNow } from "../lib/clock";
import { clock } from "../lib/format";
import { useStore } from "../lib/store";

/** ConnectionMark shows whether the page follows the cluster. */
export function ConnectionMark() {
  return (
    <span role="status">
      {useStore(outage) ? <Status state="disconnected" label="Reconnecting" /> : <Status state="connected" label="Live" />}
    </span>
  );
}

/** ConnectionBanner explains an outage that lasts longer than a usual failover. */
export function ConnectionBanner() {
  const current = useStore(outage);
  useNow();
  if (!current || Date.now() - current.since < 3000) return null;
  return (
    <div class="connection-banner">
      <Notice title={`This page shows the cluster as it was at ${clock(current.since / 1000)}`}>
        <div class="toolbar">
          <span>
            {current.error.message.replace(/\.?$/, ".")} The web UI keeps trying. If this lasts, open it at another master, or ask an
            operator to run <code>mezzo admin replog status</code>.
          </span>
          <button type="button" class="end" onClick={() => reconnect()}>
            Try now
          </button>
        </div>
      </Notice>
    </div>
  );
}
