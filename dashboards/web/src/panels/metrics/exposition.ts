/** Prometheus' text format, as a member writes it. */

export interface Sample {
  /** The name with its labels, as it is written. */
  name: string;
  metric: string;
  labels: string;
  value: number;
}

export interface Exposition {
  samples: Sample[];
  /** What each metric means. */
  help: Map<string, string>;
}

export function parse(text: string): Exposition {
  const exposition: Exposition = { samples: [], help: new Map() };
  for (const line of text.split("\n")) {
    const [, described, words = ""] = /^# HELP (\S+) ?(.*)$/.exec(line) ?? [];
    if (described) exposition.help.set(described, words);
    const [, metric, labels = "", value] = /^([^#{ ]+)(.*) (\S+)$/s.exec(line) ?? [];
    if (metric) exposition.samples.push({ name: metric + labels, metric, labels, value: Number(value) });
  }
  return exposition;
}
