/** Shows and reads times of day in the zone that the user has chosen: the browser's, or UTC. */

const KEY = "time-zone";

export const zone = $state({ isUtc: localStorage.getItem(KEY) === "utc" });

export function switchZone(): void {
  zone.isUtc = !zone.isUtc;
  localStorage.setItem(KEY, zone.isUtc ? "utc" : "local");
}

/** A time of day without the name of its zone, for the axis of a chart. */
export function bareClock(ms: number): string {
  const then = new Date(ms);
  return zone.isUtc ? then.toISOString().slice(-13, -5) : then.toLocaleTimeString([], { hourCycle: "h23" });
}

export function clock(ms: number): string {
  return zone.isUtc ? `${bareClock(ms)} UTC` : bareClock(ms);
}

export function moment(ms: number): string {
  const then = new Date(ms);
  if (Number.isNaN(then.getTime())) return "the distant future";
  if (!zone.isUtc) return then.toLocaleString([], { hourCycle: "h23" });
  return `${then.toISOString().split("T")[0]} ${clock(ms)}`;
}

/** A time, with the date only if it is not today. */
export function day(ms: number): string {
  const dateOf = (at: number) => new Date(at).toLocaleDateString([], zone.isUtc ? { timeZone: "UTC" } : {});
  return dateOf(ms) === dateOf(Date.now()) ? clock(ms) : moment(ms);
}

/** The Unix time in milliseconds of a `datetime-local` input's value; NaN if it is empty. */
export function parseMoment(text: string): number {
  return new Date(zone.isUtc ? `${text}Z` : text).getTime();
}

/** What to append to the label of such an input. */
export function zoneHint(): string {
  return zone.isUtc ? " in UTC" : "";
}
