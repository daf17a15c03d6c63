/** The color theme: light, dark, or the system's. */

import { MediaQuery } from "svelte/reactivity";

export type Theme = "system" | "light" | "dark";

const KEY = "theme";
const NEXT: Record<Theme, Theme> = { system: "light", light: "dark", dark: "system" };

const prefersDark = new MediaQuery("prefers-color-scheme: dark");
export const look = $state({ theme: storedTheme() });

function storedTheme(): Theme {
  const text = localStorage.getItem(KEY);
  return text === "light" || text === "dark" ? text : "system";
}

export function isDark(): boolean {
  return look.theme === "system" ? prefersDark.current : look.theme === "dark";
}

export function applyTheme(): void {
  document.documentElement.dataset["theme"] = look.theme;
}

export function nextTheme(): void {
  look.theme = NEXT[look.theme];
  localStorage.setItem(KEY, look.theme);
  applyTheme();
}
