import { shell } from "../lib/format";

/** Flags are the flags of a command. One that is undefined or false is left out. */
export type Flags = Record<string, string | number | boolean | undefined>;

/** commandLine returns a mezzo command for the user's shell. A name that looks like a flag remains a name. */
export function commandLine(verb: string[], names: string[], flags: Flags = {}): string {
  const options = Object.entries(flags).flatMap(([name, value]) => {
    if (value === undefined || value === false) return [];
    return value === true ? `--${name}` : `--${name}=${shell(value)}`;
  });
  const operands = shell(...names);
  return ["mezzo", ...verb, ...(names[0]?.startsWith("-") ? [...options, "--", operands] : [operands, ...options])].join(" ");
}

/** The commands in a message that act on one team, unless they name it already. */
const teamCommands =
  /`(?![^`]*--team)(mezzo (?:cp|describe|down|image|kill|logs|ps|queue|releases|restart|rollback|scale|secret|services|sites|start|stop|up|variables|volumes)\b[^`]*)`/g;

/** forTeam adds --team to the commands that a message names, because the reader's shell may use another team. */
export function forTeam(message: string, team?: string): string {
  return team ? message.replace(teamCommands, (_, command) => `\`${command} --team=${shell(team)}\``) : message;
}
