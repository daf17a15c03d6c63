/**
 * Replace the browser's language if it is invalid, as it is in WebKitGTK under the locale `C.UTF-8`.
 * uPlot passes it to `Intl` while it loads, so no page with a chart would load.
 */
export function repairLanguage(): void {
  try {
    Intl.getCanonicalLocales(navigator.language);
  } catch {
    Object.defineProperty(navigator, "language", { value: "en" });
  }
}
