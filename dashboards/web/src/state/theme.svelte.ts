/** The color theme: light, dark, or the system's. */

export type Theme = "system" | "light" | "dark";

const KEY = "theme";
const NEXT: Record<Theme, Theme> = { system: "light", light: "dark", dark: "system" };

/** `version` counts theme changes, so that canvases can repaint. */
export const look = $state({ theme: storedTheme(), version: 0 });

function storedTheme(): Theme {
  const text = localStorage.getItem(KEY);
  return text === "light" || text === "dark" ? text : "system";
}

export function applyTheme(): void {
  const root = document.documentElement;
  if (look.theme === "system") delete root.dataset["theme"];
  else root.dataset["theme"] = look.theme;
  look.version++;
}

export function nextTheme(): void {
  look.theme = NEXT[look.theme];
  localStorage.setItem(KEY, look.theme);
  applyTheme();
}

matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => look.version++);
