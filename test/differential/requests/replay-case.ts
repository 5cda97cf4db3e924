/** Sends the requests of a case to our server, and compares its answers with the real one's. */
import type { JsonObject } from '@flotilla/base';
import { translator } from './chosen-values.ts';
import { type Difference, compareAnswers, isMinor } from './compare.ts';
import { valueAt } from './edits.ts';
import { type Answer, type Case, type Exchange, type Request, type Send, isEffective, isStored } from './exchange.ts';

export interface Compared {
  readonly exchange: Exchange;
  readonly ours: Answer;
  readonly differences: readonly Difference[];
}

const versionOf = (object: JsonObject): unknown => valueAt(object, ['metadata', 'resourceVersion']);

/** Ends early once the servers have stored different objects: all later answers would differ for the same reason. */
export async function replayCase({ exchanges }: Case, send: Send): Promise<readonly Compared[]> {
  const compared: Compared[] = [];
  let stored: { readonly real: JsonObject; readonly ours: JsonObject } | undefined;
  let translate = (request: Request): Request => request;
  for (const exchange of exchanges) {
    const { answer: real, request } = exchange;
    const ours = await send(translate(request));
    const differences = [...compareAnswers(real, ours)];
    compared.push({ exchange, ours, differences });
    if (!isEffective(exchange, real) && !isEffective(exchange, ours)) continue;
    const isStanding = request.method === 'GET' && !stored;
    if (!differences.every(isMinor) && !isStanding) break;
    if (!isStored(exchange, real)) continue;
    const isKept = stored && request.method !== 'GET' && versionOf(stored.real) === versionOf(real.body);
    if (isKept && stored && versionOf(stored.ours) !== versionOf(ours.body))
      differences.push({
        aspect: 'writes',
        place: exchange.title.replace(/:.*/su, ''),
        real: 'no change',
        ours: 'a new version',
      });
    stored = { real: real.body, ours: ours.body };
    translate = translator(real.body, ours.body);
  }
  return compared;
}
