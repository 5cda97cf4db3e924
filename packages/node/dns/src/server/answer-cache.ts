/**
 * Answers from the cluster, by the bytes of their questions: most questions are asked again and again. All are forgotten when the cluster
 * changes, so that an answer is never older than the caches.
 */
import { isSmallEnoughToKeep } from '../protocol/message.ts';

export interface AnswerCache {
  find(question: Buffer): Buffer | undefined;
  keep(question: Buffer, answer: Buffer): void;
}

const answersMax = 10_000;
const idBytes = 2;

/** @param changes rises with every change of the cluster */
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
      // Use a copy, because the previous answer may not have been sent yet.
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
