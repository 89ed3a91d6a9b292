/** Address is a published port, as a user reaches it. */
export interface Address {
  text: string;
  /** Set if a browser can probably open it. */
  url?: string;
}

/** The usual ports of SSH, mail, DNS, databases, caches and brokers. */
const notWeb = [22, 25, 53, 465, 587, 993, 1433, 1883, 2181, 3306, 4222, 5432, 5672, 6379, 9042, 9092, 11211, 27017];

/** addressOf takes a port such as "8080:80/tcp" or "127.0.0.1:8080:80/tcp", and the host of a ready replica, if there is one. */
export function addressOf(port: string, host?: string): Address {
  const [, ip, published, target, protocol] = port.match(/^(?:(.+):)?(\d+):(\d+)\/(tcp|udp)$/) ?? [];
  if (!published || published === "0" || !host) return { text: port };
  const suffix = protocol === "udp" ? "/udp" : "";
  if (ip && /^(127\.|\[?::1\]?$)/.test(ip)) return { text: `${ip}:${published}${suffix} on ${host}` };
  const text = `${ip && ip !== "0.0.0.0" ? ip : host}:${published}${suffix}`;
  // An agent chooses its own name, so the name must add no path or user to the link.
  if (notWeb.includes(Number(target)) || !/^[\w.-]+:\d+$/.test(text)) return { text };
  return { text, url: `${target === "443" || target === "8443" ? "https" : "http"}://${text}/` };
}
