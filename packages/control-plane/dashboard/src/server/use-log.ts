/**
 * Follows the tail of a container's log, and provides functions for searching it. It uses a WebSocket, because browsers
 * allow only six concurrent HTTP requests to a server, in all tabs together.
 */
import { explainLogRefusal, openSocket, untilClosed } from './request.ts';
import { type Reader, type Reading, useRepeated } from './use-repeated.ts';

/** The number of most recent log lines that are requested. The search covers only this tail, not older output. */
const tailLines = 20_000;
const maxCharacters = 4_000_000;
const gatherMs = 200;
// oxlint-disable-next-line no-control-regex
const terminalEscapes = /\x1b\[[\d;?]*[A-Za-z]/g;

export const removeTerminalEscapes = (text: string): string => text.replaceAll(terminalEscapes, '');

const follower: Reader<readonly string[]> = {
  pauseMs: 3_000,
  async read(path, { show, signal }) {
    const socket = openSocket(`${path}&follow=true&tailLines=${tailLines}`, ['binary.k8s.io']);
    const decoder = new TextDecoder();
    let hasOpened = false;
    let text = '';
    let timer: number | undefined;
    const showAll = (): void => {
      timer = undefined;
      show(removeTerminalEscapes(text).match(/[^\n]*\n|[^\n]+/g) ?? []);
    };
    socket.binaryType = 'arraybuffer';
    socket.onopen = () => {
      hasOpened = true;
      timer ??= window.setTimeout(showAll, gatherMs);
    };
    socket.onmessage = ({ data }: MessageEvent<ArrayBuffer>) => {
      text = (text + decoder.decode(data, { stream: true })).slice(-maxCharacters);
      timer ??= window.setTimeout(showAll, gatherMs);
    };
    await untilClosed(socket, signal);
    if (!hasOpened) await explainLogRefusal(path);
    showAll();
  },
};

/**
 * A hook that follows a container's log and returns its latest lines, each including its line break.
 * @param path the path of the pod's `log` subresource, which must already have a query string
 */
export function useLog(path: string): Reading<readonly string[]> {
  return useRepeated(path, follower);
}

/** Returns a case-insensitive regular expression that matches the search text literally, in one capturing group. */
export function searchPattern(search: string): RegExp {
  return new RegExp(`(${search.replaceAll(/[$()*+.?[\\\]^{|}]/g, '\\$&')})`, 'i');
}

/**
 * Splits the text at the last `maxMarks` matches of a pattern from `searchPattern`. The parts at odd indexes are the
 * matches.
 */
export function splitAtMatches(text: string, pattern: RegExp, maxMarks = 2_000): readonly string[] {
  const parts = text.split(pattern);
  const unmarked = parts.splice(0, Math.max(1, parts.length - 2 * maxMarks));
  return [unmarked.join(''), ...parts];
}
