/**
 * Replays the requests of a case against Flotilla's API server, and compares the responses with those of the real
 * server.
 */
import type { ObjectMeta } from '@flotilla/api';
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

/**
 * Returns true if a write only changed a condition's `lastUpdateTime`. Both servers default that field to the current
 * second, but only Flotilla's clock is advanced between writes, so only Flotilla sees a change.
 */
const isRenewed = (before: JsonObject, after: JsonObject): boolean =>
  hasNewTimes('lastUpdateTime', before['status'], after['status']);

function hasNewTimes(field: string, before: unknown, after: unknown): boolean {
  const [old, now] = [before, after].map((value) =>
    JSON.stringify(value)
      ?.match(new RegExp(`"${field}":"[^"]*"`, 'gu'))
      ?.join(),
  );
  return old !== undefined && old !== now;
}

type Pair = Readonly<Record<'real' | 'ours', JsonObject>>;

/**
 * Returns true if a difference is caused only by a device taint's `timeAdded`, which defaults to the current second. If
 * a new second has begun on only one server, only that server sees a change.
 */
function isCausedByTaintTime({ place }: Difference, stored: Pair | undefined, answers: Pair): boolean {
  if (stored?.real['kind'] !== 'ResourceSlice' || !/\.metadata\.generation$|object\.spec\.devices$/u.test(place))
    return false;
  const isRedated = (side: keyof Pair): boolean =>
    hasNewTimes('timeAdded', stored[side]['spec'], answers[side]['spec']);
  return isRedated('real') !== isRedated('ours');
}

function hasRepeats(object: JsonObject | undefined): boolean {
  const { finalizers = [], ownerReferences = [] } = (object?.['metadata'] ?? {}) as Partial<ObjectMeta>;
  return [finalizers, ownerReferences.map(({ uid }) => uid)].some((keys) => new Set(keys).size < keys.length);
}

/**
 * If a known property of Kubernetes' object explains a difference, returns a phrase that names it, such as " of an
 * ExternalName". The phrase is appended to the difference's description, so that the difference can be accepted for
 * such objects only.
 */
function causeIn(
  { place }: Difference,
  stored: JsonObject | undefined,
  { answer, hasKeylessCondition }: Exchange,
): string {
  // Repeats matter only in a conversion between versions, which is tested with the custom kind Widget.
  const repeats = [stored, answer.body].some((object) => object?.['kind'] === 'Widget' && hasRepeats(object));
  if (place.startsWith('adds Update/') && repeats) return ' with repeats in metadata';
  if (place === 'adds all' && hasKeylessCondition) return ' with a keyless condition';
  const isExternalName = valueAt(stored, ['spec', 'type']) === 'ExternalName';
  return isExternalName && place.includes('.internalTrafficPolicy') ? ' of an ExternalName' : '';
}

/**
 * Replays a case, and returns the comparison of each request. It stops early once the servers have stored different
 * objects, because all later responses would differ for the same reason.
 */
export async function replayCase({ exchanges }: Case, send: Send): Promise<readonly Compared[]> {
  const compared: Compared[] = [];
  let stored: Pair | undefined;
  let translate = (request: Request): Request => request;
  /**
   * The paths of the fields that earlier writes set to an empty byte string. Kubernetes stores such values although it
   * does not return them, so they affect later writes.
   */
  const emptyBytes: string[] = [];
  for (const exchange of exchanges) {
    const { answer: real, request, empty = [] } = exchange;
    const ours = await send(translate(request));
    const found = compareAnswers({ ...exchange, empty: [...empty, ...emptyBytes] }, ours);
    const differences = found
      .filter((one) => !isCausedByTaintTime(one, stored, { real: real.body, ours: ours.body }))
      .map((one) => ({ ...one, place: one.place + causeIn(one, stored?.real, exchange) }));
    compared.push({ exchange, ours, differences });
    if (!isEffective(exchange, real) && !isEffective(exchange, ours)) continue;
    const isStanding = request.method === 'GET' && !stored;
    if (!found.every(isMinor) && !isStanding) break;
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
