/** Sends byte streams over a WebSocket in messages that every Kubernetes client accepts. */

/** containerd uses the same size. Some clients, such as kr8s, close the connection at a message of more than 64 KiB. */
const payloadMaxBytes = 32 * 1024;

/** Splits bytes into message payloads of at most 32 KiB. Empty input gives one empty payload. */
export function splitIntoPayloads(bytes: Buffer): readonly Buffer[] {
  return Array.from({ length: Math.ceil(bytes.length / payloadMaxBytes) || 1 }, (_, index) =>
    bytes.subarray(index * payloadMaxBytes, (index + 1) * payloadMaxBytes),
  );
}

/**
 * Sends bytes in messages that each begin with the channel's number, as `channel.k8s.io` requires.
 * @param done called once, when the last message has been written or the connection has failed
 */
export function sendOnChannel(
  socket: { send(message: Buffer, onSent?: (error?: Error) => void): void },
  channel: number,
  bytes: Buffer,
  done?: (error?: Error) => void,
): void {
  const payloads = splitIntoPayloads(bytes);
  for (const payload of payloads)
    socket.send(Buffer.concat([Buffer.of(channel), payload]), payload === payloads.at(-1) ? done : undefined);
}
