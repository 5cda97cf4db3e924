/** Answers an HTTP/1.1 request that can't be parsed. Node's own answer is lost, because it doesn't wait for TLS to send it. */
import type { Duplex } from 'node:stream';
import { errorCodeOf, systemClock } from '@flotilla/base';

/** How long the client may take to read the answer. */
const lingerMs = 1_000;

export function refuseMalformed(error: Error, socket: Duplex): void {
  const code = errorCodeOf(error) ?? '';
  if (!code.startsWith('HPE_')) return void socket.destroy();
  // The parser reports the error again for each further piece of the request.
  if (!socket.writable) return;
  const status = code === 'HPE_HEADER_OVERFLOW' ? '431 Request Header Fields Too Large' : '400 Bad Request';
  socket.end(`HTTP/1.1 ${status}\r\nConnection: close\r\n\r\n`);
  systemClock.after(lingerMs, () => socket.destroy(), { unref: true });
}
