/**
 * Serves exec and attach over SPDY, as older versions of kubectl use it. The client opens one SPDY stream for each of
 * its channels, and names the channel in the `streamtype` header.
 */
import { type Clock, within } from '@flotilla/base';
import type { SpdySession, SpdyStream } from '@flotilla/wire/spdy';
import type { CommandChannels, WantedStreams } from './command-channels.ts';
import { parseSize } from './websocket-channels.ts';

/** The supported subprotocols for exec and attach over SPDY, where version 5 is identical to version 4. */
export const spdyCommandProtocols = ['v4.channel.k8s.io', 'v5.channel.k8s.io'] as const;

/**
 * How long the server waits for a client to open all the streams that it needs. A normal client opens them immediately.
 */
export const streamCreationTimeoutMs = 30_000;
/**
 * The maximum length of an incomplete line that is buffered on the resize stream. A valid terminal size is much
 * shorter.
 */
const sizeMaxLength = 256;

const streamNames: ReadonlySet<string> = new Set(['error', 'stdin', 'stdout', 'stderr', 'resize']);

/**
 * Waits for the client to open its SPDY streams, and returns them as channels. Returns undefined if the client opens
 * fewer streams than its request specifies.
 *
 * As in Kubernetes, only the number of streams must match. Many Go programs request a terminal in the URL but not in
 * their `StreamOptions`, and so open `stderr` instead of `resize`.
 */
export async function spdyChannels(
  session: SpdySession,
  wanted: WantedStreams,
  clock: Clock,
): Promise<CommandChannels | undefined> {
  const names = ['error', ...(['stdin', 'stdout', 'stderr'] as const).filter((name) => wanted[name])];
  if (wanted.tty) names.push('resize');
  const streams = new Map<string, SpdyStream>();
  const gone = new AbortController();
  const opened = new Promise<void>((resolve) => {
    const acceptAll = async (): Promise<void> => {
      for await (const stream of session.streams) {
        const name = stream.headers.get('streamtype') ?? '';
        // Destroy unknown, duplicate and surplus streams, because nothing would read them and each would hold a buffer.
        if (streamNames.has(name) && !streams.has(name) && streams.size < names.length) streams.set(name, stream);
        else stream.destroy();
        if (streams.size === names.length) resolve();
      }
    };
    void acceptAll().then(resolve);
  });
  await within(opened, { clock, timeoutMs: streamCreationTimeoutMs });
  const error = streams.get('error');
  if (!error || streams.size < names.length) {
    session.close();
    return undefined;
  }
  error.once('close', () => gone.abort());
  error.resume();
  for (const [name, stream] of streams) if (!names.includes(name)) stream.resume();
  const [stdin, stdout, stderr, resize] = ['stdin', 'stdout', 'stderr', 'resize'].map((name) =>
    names.includes(name) ? streams.get(name) : undefined,
  );
  return {
    stdin,
    stdout,
    stderr,
    onResize(listener) {
      let unfinished = '';
      resize?.on('data', (bytes: Buffer) => {
        const lines = (unfinished + bytes.toString()).split('\n');
        unfinished = lines.pop()?.slice(0, sizeMaxLength) ?? '';
        const size = parseSize(lines.at(-1) ?? '');
        if (size) listener(size);
      });
    },
    finish(status) {
      // Flush the output streams before sending the status, because the program's last output may still be queued in
      // them.
      const flushed = ['stdout', 'stderr', 'resize'].map(
        (name) => new Promise((done) => streams.get(name)?.end(done) ?? done(undefined)),
      );
      void Promise.all(flushed).then(() => error.end(JSON.stringify(status), () => session.close()));
    },
    signal: gone.signal,
  };
}
