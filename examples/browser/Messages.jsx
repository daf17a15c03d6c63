// Shows a topic's last 100 messages, and unsubscribes when it unmounts or its topic changes.
import { connect } from "coordinator-sdk";
import { useEffect, useState } from "react";

// All components share one connection, and wait for it through an outage.
const options = { endpoints: "http://127.0.0.1:2379", connectTimeoutMs: 0, timeoutMs: Infinity };
let connecting;

export function Messages({ topic }) {
  const [messages, setMessages] = useState([]);
  const [error, setError] = useState(null);

  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    async function follow() {
      const client = await (connecting ??= connect(options));
      const stream = await client.topics.subscribe(topic, { start: "earliest", onGap: console.warn, signal });
      for await (const message of stream) setMessages((shown) => [...shown.slice(-99), message]);
    }
    follow().catch((failure) => signal.aborted || setError(failure));
    return () => {
      controller.abort();
      setMessages([]);
      setError(null);
    };
  }, [topic]);

  if (error) return <p role="alert">{error.message}</p>;
  return <ul>{messages.map(({ sequence, payload }) => <li key={sequence}>{payload}</li>)}</ul>;
}
