/**
 * Responds to WebSocket pings using bounded memory. By default, the `ws` library queues a pong for every ping, even if
 * the peer never reads them.
 */

/** The subset of the `ws` library's WebSocket interface that `answerPings` uses. */
interface PingedSocket {
  on(event: 'ping', listener: (data: Buffer) => void): unknown;
  pong(data: Buffer, mask: undefined, onSent: () => void): void;
}

/**
 * Responds to the socket's pings, and returns the same socket. While a pong is waiting to be sent, only the most recent
 * ping is remembered, as RFC 6455 allows (section 5.5.3). The socket must be created with `autoPong: false`.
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
