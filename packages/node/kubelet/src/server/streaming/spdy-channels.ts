/** A command's streams over SPDY, as older versions of kubectl open them: one each, named by a header. */
import { sleep, type Clock } from '@flotilla/base';
import type { SpdySession, SpdyStream } from '@flotilla/cri';
import type { CommandChannels, WantedStreams } from './command-channels.ts';
import { parseSize } from './websocket-channels.ts';

/** Version 5 is the same over SPDY. */
export const spdyCommandProtocols = ['v4.channel.k8s.io', 'v5.channel.k8s.io'] as const;

/** A client opens all its streams at once. */
export const streamCreationTimeoutMs = 30_000;
/** A line with a size is much shorter. */
const sizeMaxLength = 256;

const streamNames: ReadonlySet<string> = new Set(['error', 'stdin', 'stdout', 'stderr', 'resize']);

/**
 * Returns undefined if the client opens fewer streams than its request asks for.
 *
 * As in Kubernetes, only their number must be right. Many Go programs ask for a terminal in the request and not in their
 * `StreamOptions`, and so open `stderr` in the place of `resize`.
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
        // Nobody would read any other stream, and each would keep a buffer.
        if (streamNames.has(name) && !streams.has(name) && streams.size < names.length) streams.set(name, stream);
        else stream.destroy();
        if (streams.size === names.length) resolve();
      }
    };
    void acceptAll().then(resolve);
  });
  const over = new AbortController();
  await Promise.race([opened, sleep(clock, streamCreationTimeoutMs, over.signal)]);
  over.abort();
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
      // The program's last output may still be queued in these streams.
      const flushed = ['stdout', 'stderr', 'resize'].map(
        (name) => new Promise((done) => streams.get(name)?.end(done) ?? done(undefined)),
      );
      void Promise.all(flushed).then(() => error.end(JSON.stringify(status), () => session.close()));
    },
    signal: gone.signal,
  };
}
