/** Answers a WebSocket's pings in bounded memory. `ws` itself queues a pong for each ping, even if the peer reads none. */

/** The part of a WebSocket of `ws` that is needed here. */
interface PingedSocket {
  on(event: 'ping', listener: (data: Buffer) => void): unknown;
  pong(data: Buffer, mask: undefined, onSent: () => void): void;
}

/**
 * While a pong waits to be sent, only the newest ping is remembered, which RFC 6455 allows (section 5.5.3).
 * Create the socket with `autoPong: false`. Returns the same socket.
 */
export function answerPings<Socket extends PingedSocket>(socket: Socket): Socket {
  let isSending = false;
  let newest: Buffer | undefined;
  const answerNewest = (): void => {
    const data = newest;
    newest = undefined;
    isSending = data !== undefined;
    if (data) socket.pong(data, undefined, answerNewest);
  };
  socket.on('ping', (data) => {
    newest = data;
    if (!isSending) answerNewest();
  });
  return socket;
}
