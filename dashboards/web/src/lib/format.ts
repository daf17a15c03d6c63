/** Formatting of numbers, sizes and times. */

export function count(value: number): string {
  return value.toLocaleString("en");
}

export function plural(value: number, word: string, words?: string): string {
  if (words && value !== 1) return `${count(value)} ${words}`;
  const ending = value === 1 ? "" : /(ch|sh|ss|x)$/.test(word) ? "es" : "s";
  return `${count(value)} ${word}${ending}`;
}

/** Compare names in natural order: m2 before m10. */
export const inOrder = new Intl.Collator("en", { numeric: true }).compare;

/** A duration in at most two units. */
export function span(ms: number): string {
  const seconds = Math.max(0, Math.round(ms / 1000));
  if (seconds < 60) return `${seconds} s`;
  const minutes = Math.floor(seconds / 60);
  if (minutes < 60) return seconds % 60 && minutes < 10 ? `${minutes} min ${seconds % 60} s` : `${minutes} min`;
  const hours = Math.floor(minutes / 60);
  if (hours < 48) return minutes % 60 ? `${hours} h ${minutes % 60} min` : `${hours} h`;
  return `${Math.floor(hours / 24)} d${hours % 24 ? ` ${hours % 24} h` : ""}`;
}

/** A duration that is a setting, and so must not be rounded. */
export function exactSpan(ms: number): string {
  const hours = Math.floor(ms / 3_600_000);
  const days = hours < 48 ? 0 : Math.floor(hours / 24);
  const parts = { d: days, h: hours - 24 * days, min: Math.floor(ms / 60_000) % 60, s: (ms % 60_000) / 1_000 };
  return Object.entries(parts).flatMap(([unit, value]) => (value ? `${value} ${unit}` : [])).join(" ");
}

export function size(bytes: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let value = bytes;
  let unit = 0;
  while (value >= 1024 && unit < units.length - 1) {
    value /= 1024;
    unit++;
  }
  return `${unit && value < 10 ? value.toFixed(1) : Math.round(value)} ${units[unit]}`;
}

export function millis(value: number): string {
  return value < 10 ? `${value.toFixed(value < 1 ? 2 : 1)} ms` : `${Math.round(value)} ms`;
}

export interface Process {
  application: string;
  host: string;
  pid: number;
}

/** Describe a session's client: its program, host and process id. */
export function process({ application, host, pid }: Process): string {
  if (!application && !host) return pid ? `process ${pid}` : "unnamed";
  return `${application || "?"}@${host || "?"}${pid ? `/${pid}` : ""}`;
}

/** Quote a word for a POSIX shell, if it needs quotes. */
export function shellWord(word: string): string {
  return /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'"'"'`)}'`;
}
