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
    if (line.startsWith("# HELP ")) {
      const [, metric, words] = /^# HELP (\S+) ?(.*)$/.exec(line) ?? [];
      if (metric) exposition.help.set(metric, words ?? "");
    } else if (line && !line.startsWith("#")) {
      const cut = line.lastIndexOf(" ");
      const name = line.slice(0, cut);
      const brace = name.indexOf("{");
      exposition.samples.push({
        name,
        metric: brace < 0 ? name : name.slice(0, brace),
        labels: brace < 0 ? "" : name.slice(brace),
        value: Number(line.slice(cut + 1)),
      });
    }
  }
  return exposition;
}
