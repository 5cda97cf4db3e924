/** Detects that what the pages have read may be outdated. */
import { Rejection, fetchFromServer } from './request.ts';
import { type Reader, type Reading, useRepeated } from './use-repeated.ts';

/** An API server whose store has lost its quorum still serves discovery and its caches, but is not ready. */
const readiness: Reader<boolean> = {
  pauseMs: 3_000,
  async read(path, { show, signal }) {
    try {
      await (await fetchFromServer(path, { signal })).text();
      show(true);
    } catch (error) {
      if (!(error instanceof Rejection) || error.code !== 500) throw error;
      show(false);
    }
  },
};

/** A hook that returns the sentences that describe an outage, or undefined if there is none. */
export function useOutage({ problem }: Reading<unknown>): string | undefined {
  const isReady = useRepeated('/readyz', readiness).value;
  if (problem !== undefined) {
    const advice =
      'A link works only while the command that printed it runs, and `flotilla dashboard` prints a new one.';
    return `${problem.trim().replace(/[^.!?]$/, '$&.')} This page may be outdated. ${advice}`;
  }
  return isReady === false
    ? 'The API server is not ready, usually because its store has no quorum. This page may be outdated, and changes may fail. Run `flotilla status` to see the cause.'
    : undefined;
}
