/** Follows a bearer token that another program rotates in a file. */
import type { Clock } from '@flotilla/base';

/** client-go uses the same interval. The kubelet replaces a token minutes before it expires. */
const tokenMaxAgeMs = 60_000;

/** Reads the token at once, and returns a function that reads it again if it is a minute old. */
export function cacheToken(readFile: () => string, clock: Clock): () => string {
  const read = () => ({ text: readFile().trim(), atMs: clock.monotonicMs() });
  let token = read();
  return () => {
    if (clock.monotonicMs() - token.atMs >= tokenMaxAgeMs) token = read();
    return token.text;
  };
}
