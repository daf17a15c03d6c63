/** The topics of end users. */

/**
 * Return a user's topic, replacing `{user}` as a `topic:read` permission does.
 *
 * `user` includes the prefix of its issuer: `userTopic("users.{user}", "app:al@example.com")` is
 * `users.app:al@example~2Ecom`.
 */
export function userTopic(template: string, user: string): string {
  if (!template.includes("{user}")) throw new TypeError(`the template "${template}" must contain {user}`);
  return template.replaceAll("{user}", Array.from(new TextEncoder().encode(user), escaped).join(""));
}

function escaped(byte: number): string {
  const character = String.fromCharCode(byte);
  return /[\w:@|+-]/.test(character) ? character : `~${byte.toString(16).toUpperCase().padStart(2, "0")}`;
}
