/** The current time, updated once a second, for ages and countdowns. */

class Ticking {
  now = $state(Date.now());

  constructor() {
    setInterval(() => {
      if (!document.hidden) this.now = Date.now();
    }, 1_000);
  }
}

export const ticking = new Ticking();
