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

/** Both servers give a condition without `lastUpdateTime` the current second, but only our clock is set ahead between writes. */
function isRenewed(before: JsonObject, after: JsonObject): boolean {
  const [old, now] = [before, after].map((object) =>
    JSON.stringify(object['status'])
      ?.match(/"lastUpdateTime":"[^"]*"/gu)
      ?.join(),
  );
  return old !== undefined && old !== now;
}

/** Kubernetes stores the traffic policy of an ExternalName without showing it. That of other Services must not differ. */
function ofExternalName(difference: Difference): Difference {
  const { place } = difference;
  return place.includes('.internalTrafficPolicy')
    ? { ...difference, place: `${place} of an ExternalName` }
    : difference;
}

/** Ends early once the servers have stored different objects: all later answers would differ for the same reason. */
export async function replayCase({ exchanges }: Case, send: Send): Promise<readonly Compared[]> {
  const compared: Compared[] = [];
  let stored: { readonly real: JsonObject; readonly ours: JsonObject } | undefined;
  let translate = (request: Request): Request => request;
  /** Kubernetes stores empty bytes without showing them, so they affect later writes. */
  const emptyBytes: string[] = [];
  for (const exchange of exchanges) {
    const { answer: real, request, empty = [] } = exchange;
    const ours = await send(translate(request));
    const found = compareAnswers({ ...exchange, empty: [...empty, ...emptyBytes] }, ours);
    const isExternalName = valueAt(stored?.real, ['spec', 'type']) === 'ExternalName';
    const differences = found.map((one) => (isExternalName ? ofExternalName(one) : one));
    compared.push({ exchange, ours, differences });
    if (!isEffective(exchange, real) && !isEffective(exchange, ours)) continue;
    const isStanding = request.method === 'GET' && !stored;
    if (!differences.every(isMinor) && !isStanding) break;
    if (!isStored(exchange, real)) continue;
    const isKept = stored && request.method !== 'GET' && versionOf(stored.real) === versionOf(real.body);
    if (isKept && stored && versionOf(stored.ours) !== versionOf(ours.body) && !isRenewed(stored.ours, ours.body))
      differences.push({
        aspect: 'writes',
        place: exchange.title.replace(/:.*/su, ''),
        real: 'no change',
        ours: 'a new version',
      });
    emptyBytes.push(...empty.filter((path) => path.endsWith('.caBundle')));
    stored = { real: real.body, ours: ours.body };
    translate = translator(real.body, ours.body);
  }
  return compared;
}
