/** A command's streams over SPDY, as older versions of kubectl open them: one each, named by a header. */
import { sleep, type Clock } from '@flotilla/base';
import type { SpdySession, SpdyStream } from '@flotilla/cri';
import type { CommandChannels, WantedStreams } from './command-channels.ts';
import { parseSize } from './websocket-channels.ts';

/** Version 5 is the same over SPDY. */
export const spdyCommandProtocols = ['v4.channel.k8s.io', 'v5.channel.k8s.io'] as const;

/** A client opens all its streams at once. */
const streamCreationTimeoutMs = 30_000;
/** A line with a size is much shorter. */
const sizeMaxLength = 256;

/** Undefined when the client does not open the streams that it asked for. */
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
        if (names.includes(name) && !streams.has(name)) streams.set(name, stream);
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
  if (!error || !names.every((name) => streams.has(name))) {
    session.close();
    return undefined;
  }
  error.once('close', () => gone.abort());
  error.resume();
  const resize = streams.get('resize');
  return {
    stdin: streams.get('stdin'),
    stdout: streams.get('stdout'),
    stderr: streams.get('stderr'),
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
