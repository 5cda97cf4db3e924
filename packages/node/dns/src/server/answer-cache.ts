/**
 * Caches the encoded responses for cluster names, keyed by the bytes of the query, because most queries are repeated
 * often. The cache is cleared whenever the cluster changes, so a response is never older than the informer caches.
 */
import { isSmallEnoughToKeep } from '../protocol/message.ts';

export interface AnswerCache {
  find(question: Buffer): Buffer | undefined;
  keep(question: Buffer, answer: Buffer): void;
}

const answersMax = 10_000;
const idBytes = 2;

/**
 * Creates an empty cache of DNS responses.
 * @param changes returns a counter that increases with every change in the cluster. The cache is cleared when the
 *   counter changes.
 */
export function createAnswerCache(changes: () => number): AnswerCache {
  const answers = new Map<string, Buffer>();
  let asOf = changes();
  const keyOf = (question: Buffer): string => question.toString('latin1', idBytes);
  return {
    find(question) {
      if (asOf !== changes()) {
        asOf = changes();
        answers.clear();
      }
      const known = answers.get(keyOf(question));
      if (!known) return undefined;
      // Write the query ID into a copy, because an earlier response that uses the cached buffer may not have been sent
      // yet.
      const answer = Buffer.from(known);
      question.copy(answer, 0, 0, idBytes);
      return answer;
    },
    keep(question, answer) {
      if (!isSmallEnoughToKeep({ question, answer })) return;
      if (answers.size >= answersMax) answers.clear();
      answers.set(keyOf(question), answer);
    },
  };
}
