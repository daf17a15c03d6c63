// Follows the relay. After a logout, it retries more slowly, and resumes at the next login.
export function followNotifications(user, show, after = 0, pause = 1000) {
  const source = new EventSource(`/notifications?${new URLSearchParams({ user, after })}`);
  source.onopen = () => (pause = 1000);
  source.onmessage = ({ data, lastEventId }) => {
    after = lastEventId;
    show(JSON.parse(data));
  };
  source.onerror = () => {
    source.close();
    const reconnect = () => followNotifications(user, show, after, Math.min(2 * pause, 10_000));
    setTimeout(reconnect, pause * (1 + Math.random()));
  };
}
