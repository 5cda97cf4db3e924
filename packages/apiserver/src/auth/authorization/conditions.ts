/** The match conditions of an authorisation webhook: expressions that tell whether it is asked at all. */
import { type Program, readAccessReview } from '@flotilla/api';
import { messageOf } from '@flotilla/base';
import type { Attributes } from '../../request/attributes.ts';
import type { User } from '../../request/user.ts';
import { evaluated } from '../../config/expressions.ts';
import { wholeQuestion } from './question.ts';

/** False as soon as one condition is false, even if others fail; a problem if one fails and none is false. */
export function matches(
  conditions: readonly Program[],
  user: User,
  attributes: Attributes,
): boolean | { readonly problem: string } {
  if (conditions.length === 0) return true;
  const request = readAccessReview(wholeQuestion(user, attributes));
  const problems: string[] = [];
  for (const condition of conditions) {
    try {
      const holds = evaluated(condition, 'request', request);
      if (holds === false) return false;
      if (holds !== true) problems.push(`expression '${condition.source}' gives no boolean`);
    } catch (error) {
      problems.push(messageOf(error));
    }
  }
  return problems.length === 0 ? true : { problem: problems.join('; ') };
}
