/** A word of a command line: a run of quoted strings, escaped characters and plain characters. */
const word = /(?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|[^\s'"\\|&;<>()$`])+/gs;
const quoted = /'([^']*)'|"((?:\\.|[^"\\])*)"|\\(.)/gs;

/** splitWords splits a command line as a shell does, but expands nothing. It returns a problem for a line that needs a real shell. */
export function splitWords(line: string): { words: string[]; problem?: string } {
  const rest = line.replace(word, "").trim();
  if (/['"]/.test(rest)) return { words: [], problem: "A quote is not closed." };
  if (rest) return { words: [], problem: `Only a shell understands ${rest[0]}. Put the line between the quotes of \`sh -c '…'\`.` };
  const bare = (_: string, single?: string, double?: string, escaped = "") => single ?? double?.replace(/\\(["\\$`])/g, "$1") ?? escaped;
  return { words: (line.match(word) ?? []).map((text) => text.replace(quoted, bare)) };
}
