// Follows a user's notifications until a logout, or until you abort `stop`.
import { connect, userTopic } from "coordinator-sdk";

export async function followNotifications(user, show, stop = new AbortController()) {
  const topic = userTopic("users.{user}", `app:${user}`);
  const after = {};
  const onGap = () => console.warn("Some notifications may have expired");

  async function token() {
    const response = await fetch(`/coordinator-token?${new URLSearchParams({ user })}`);
    if (response.status === 401) stop.abort();
    if (!response.ok) throw new Error(`the token request failed with status ${response.status}`);
    return response.text();
  }

  while (true) {
    const client = await connect({ endpoints: [location.origin], discoverMembers: false, token, connectTimeoutMs: 0 });
    try {
      const options = { start: "earliest", after, onGap, signal: stop.signal };
      for await (const { sequence, bytes } of await client.topics.subscribe(topic, options)) {
        after[topic] = sequence;
        show(new TextDecoder().decode(bytes));
      }
    } catch (error) {
      if (stop.signal.aborted) return;
      console.warn(error);
    } finally {
      await client.close();
    }
    await new Promise((resolve) => setTimeout(resolve, 2000 + 3000 * Math.random()));
  }
}
