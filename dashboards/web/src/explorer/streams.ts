/** Ends streams after a few seconds, because the explorer shows a response only once it is complete. */

const STREAM_MS = 3_000;
const STREAMS = ["text/event-stream", "application/x-ndjson"];

/** Patch `fetch` to end every stream in time, with the data received so far. */
export function endStreams(): void {
  const send = window.fetch.bind(window);
  window.fetch = async (input, options) => {
    const answer = await send(input, options);
    const kind = answer.headers.get("content-type")?.split(";")[0] ?? "";
    if (!answer.body || !STREAMS.includes(kind)) return answer;
    const { status, statusText, headers, url } = answer;
    const whole = new Response(await beginningOf(answer.body), { status, statusText, headers });
    return Object.defineProperty(whole, "url", { value: url });
  };
}

async function beginningOf(body: ReadableStream<Uint8Array>): Promise<string> {
  const reader = body.getReader();
  const decoder = new TextDecoder();
  const timer = setTimeout(() => void reader.cancel(), STREAM_MS);
  let text = "";
  for (;;) {
    const { done, value } = await reader.read();
    if (done) break;
    text += decoder.decode(value, { stream: true });
  }
  clearTimeout(timer);
  return text;
}
