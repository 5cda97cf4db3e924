/** Follows the tail of a container's log, and searches it. */
import { fetchFromServer } from './request.ts';
import { type Reader, type Reading, useRepeated } from './use-repeated.ts';

/** The tail that is searched. Older output is dropped. */
const tailLines = 20_000;
const maxCharacters = 4_000_000;
const gatherMs = 200;
// oxlint-disable-next-line no-control-regex
const terminalEscapes = /\x1b\[[\d;?]*[A-Za-z]/g;

export const removeTerminalEscapes = (text: string): string => text.replaceAll(terminalEscapes, '');

const follower: Reader<readonly string[]> = {
  pauseMs: 3_000,
  async read(path, { show, signal }) {
    const { body } = await fetchFromServer(path, { signal });
    const reader = body?.pipeThrough(new TextDecoderStream()).getReader();
    let text = '';
    let timer: number | undefined;
    const showAll = (): void => {
      timer = undefined;
      show(removeTerminalEscapes(text).match(/[^\n]*\n|[^\n]+/g) ?? []);
    };
    for (let part = await reader?.read(); part?.done === false; part = await reader?.read()) {
      text = (text + part.value).slice(-maxCharacters);
      timer ??= window.setTimeout(showAll, gatherMs);
    }
    showAll();
  },
};

/** The last lines of a log, each with its line break. @param path that of the `log` subresource, with a query. */
export function useLog(path: string): Reading<readonly string[]> {
  return useRepeated(`${path}&follow=true&tailLines=${tailLines}`, follower);
}

/** Matches the text literally and in any case, as one capturing group. */
export function searchPattern(search: string): RegExp {
  return new RegExp(`(${search.replaceAll(/[$()*+.?[\\\]^{|}]/g, '\\$&')})`, 'i');
}

/** Cuts the text at the last matches of a `searchPattern`. The parts with an odd index are the matches. */
export function splitAtMatches(text: string, pattern: RegExp, maxMarks = 2_000): readonly string[] {
  const parts = text.split(pattern);
  const unmarked = parts.splice(0, Math.max(1, parts.length - 2 * maxMarks));
  return [unmarked.join(''), ...parts];
}
