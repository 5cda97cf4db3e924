/**
 * Serves exec and attach over one WebSocket, where the first byte of each message identifies its channel. With version
 * 5 of the protocol, the client can close its stdin. With earlier versions, stdin ends only when the connection closes.
 */
import { PassThrough, Writable } from 'node:stream';
import { isRecord } from '@flotilla/base';
import type { TerminalSize } from '@flotilla/cri';
import { sendOnChannel } from '@flotilla/wire';
import type { WebSocket } from 'ws';
import type { CommandChannels, WantedStreams } from './command-channels.ts';

const channel = { stdin: 0, stdout: 1, stderr: 2, error: 3, resize: 4, close: 255 } as const;

/**
 * The supported WebSocket subprotocols, newest first. The oldest version reports failures as plain text instead of a
 * Status object.
 */
export const commandProtocols = ['v5.channel.k8s.io', 'v4.channel.k8s.io', 'channel.k8s.io'] as const;

export function websocketChannels(socket: WebSocket, wanted: WantedStreams): CommandChannels {
  const gone = new AbortController();
  const stdin = wanted.stdin ? new PassThrough() : undefined;
  let resized: ((size: TerminalSize) => void) | undefined;
  /**
   * The latest terminal size. It is stored because kubectl sends it immediately, possibly before the program has
   * started.
   */
  let size: TerminalSize | undefined;

  socket.on('message', (data: Buffer) => {
    const bytes = data.subarray(1);
    switch (data[0]) {
      case channel.stdin:
        if (!stdin || stdin.writableEnded || stdin.write(bytes)) return;
        socket.pause();
        stdin.once('drain', () => socket.resume());
        return;
      case channel.resize:
        size = parseSize(bytes.toString()) ?? size;
        if (size) resized?.(size);
        return;
      case channel.close:
        if (bytes[0] === channel.stdin) stdin?.end();
        return;
      default:
    }
  });
  socket.on('close', () => {
    stdin?.end();
    gone.abort();
  });

  const output = (number: number): Writable =>
    new Writable({
      write(chunk: Buffer, _encoding, done) {
        if (socket.readyState !== socket.OPEN) return done();
        sendOnChannel(socket, number, chunk, () => done());
      },
    });
  // Send an empty first message, because clients wait for one before they consider the connection established.
  const first = wanted.stdout ? channel.stdout : wanted.stderr ? channel.stderr : channel.error;
  socket.send(Buffer.of(first), { binary: true });

  const stdout = wanted.stdout ? output(channel.stdout) : undefined;
  const stderr = wanted.stderr ? output(channel.stderr) : undefined;

  return {
    stdin,
    stdout,
    stderr,
    onResize(listener) {
      resized = listener;
      if (size) listener(size);
    },
    finish(status) {
      const isPlain = socket.protocol === 'channel.k8s.io' || socket.protocol === '';
      const text = isPlain ? (status.status === 'Success' ? '' : (status.message ?? '')) : JSON.stringify(status);
      // Flush the output streams before sending the status, because the program's last output may still be queued in
      // them.
      const flushed = [stdout, stderr].map((stream) => new Promise((done) => stream?.end(done) ?? done(undefined)));
      void Promise.all(flushed).then(() => {
        if (text !== '') socket.send(Buffer.concat([Buffer.of(channel.error), Buffer.from(text)]), { binary: true });
        socket.close(1000);
      });
    },
    signal: gone.signal,
  };
}

/** Parses a resize message such as `{"Width":80,"Height":24}`. Returns undefined if it is invalid. */
export function parseSize(text: string): TerminalSize | undefined {
  try {
    const size: unknown = JSON.parse(text);
    if (!isRecord(size)) return undefined;
    const { Width: width, Height: height } = size;
    return Number.isInteger(width) && Number.isInteger(height)
      ? { width: Number(width), height: Number(height) }
      : undefined;
  } catch {
    // A terminal size is not essential, so an invalid one is ignored.
    return undefined;
  }
}
