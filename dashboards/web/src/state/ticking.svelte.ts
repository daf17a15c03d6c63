/** The current time, updated once a second, for ages and countdowns. */
export const ticking = $state({ now: Date.now() });

setInterval(() => {
  if (!document.hidden) ticking.now = Date.now();
}, 1_000);
