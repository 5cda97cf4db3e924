/**
 * Generates a random test case while the real API server answers its requests: creates of a seed object, then updates,
 * patches and applies of the stored object, and finally a delete. Most writes are dry runs, so that a difference in one
 * write does not end the case. The same random seed and case index always give the same requests.
 */
import { type JsonObject, seededRandomness } from '@flotilla/base';
import { createCaseWriter } from './case-writer.ts';
import { type Published, createDice, editDrawer } from './draw-edits.ts';
import { type Edit, directives, edited } from './edits.ts';
import type { Case, Send } from './exchange.ts';
import type { Seed, Version } from './seeds.ts';

export interface CaseSource {
  readonly seed: number;
  readonly seeds: readonly Seed[];
  /** The number of updates, patches and applies in a case. A case also has a third as many creates. */
  readonly writes: number;
  readonly published: Published;
  readonly send: Send;
}

export async function drawCase({ seed, seeds, writes, published, send }: CaseSource, index: number): Promise<Case> {
  const dice = createDice(seededRandomness(Math.imul(seed, 0x9e3779b1) ^ Math.imul(index + 1, 0x85ebca6b)));
  const { chance, pick } = dice;
  const drawEdit = editDrawer(dice, published);
  // The first cases use each sample object ("seed") once. Later cases prefer large objects, because they have more
  // validation rules.
  const chosen = seeds[index] ?? pick(seeds.flatMap((one) => Array<Seed>(weightOf(one)).fill(one)));
  const { versions, life, subresources } = chosen;
  const [own] = versions as [Version];
  const style = { isStrict: () => chance(0.2), isForced: () => chance(0.6), directive: () => pick(directives) };
  const writer = createCaseWriter({ seed: chosen, index, send, style });
  const { object, status, stored, write } = writer;

  function drawEdits(version: Version, base: JsonObject, focus?: string): readonly Edit[] {
    const edits: Edit[] = [];
    do edits.push(drawEdit({ model: version.model, object: edits.reduce<unknown>(edited, base), focus }));
    while (edits.length < 3 && chance(0.2));
    return edits;
  }

  function create(edits: readonly Edit[], isDryRun: boolean): Promise<void> {
    const verb = life !== 'review' && chance(0.35) ? 'apply' : 'create';
    return write({ verb, version: own, manager: 'one', base: object, edits, isDryRun });
  }

  function scale(): Promise<void> {
    const [verb, manager] = [pick(['merge patch', 'update', 'apply'] as const), pick(['one', 'two'])];
    return writer.scale({ verb, manager, edits: [{ path: ['spec', 'replicas'], value: pick([-1, 0, 1, 3]) }] });
  }

  function change(current: JsonObject): Promise<void> {
    const parts = subresources.filter((one) => one !== 'scale');
    const subresource = parts.length > 0 && chance(0.3) ? pick(parts) : '';
    const verb = pick(['update', 'update', 'json patch', 'merge patch', 'strategic patch', 'apply', 'apply'] as const);
    const [version, manager] = [pick(versions), pick(['one', 'one', 'two', 'kubectl'])];
    const focus = subresource === 'status' || subresource === 'approval' ? 'status' : undefined;
    const configuration =
      writer.lastApplied(manager, subresource) ?? (chance(0.7) ? writer.whole(focus ?? 'object') : writer.identity());
    const base = verb === 'apply' ? configuration : current;
    const edits = chance(0.05) ? [] : drawEdits(version, base, focus);
    return write({ verb, version, subresource, manager, base, edits, isDryRun: chance(0.7) });
  }

  for (let left = writes / 3; left > 0; left--) await create(drawEdits(own, object), true);
  if (life === 'own' && chance(0.4)) await create(drawEdits(own, object), false);
  if (life === 'own' && !stored()) await create([], false);
  if (life === 'standing') await writer.getStanding();
  if (stored() && status !== undefined && subresources.includes('status') && chance(0.7)) {
    const edits = [{ path: ['status'], value: status }];
    const common = { version: own, subresource: 'status', manager: 'controller', isDryRun: false };
    await write({ ...common, verb: 'merge patch', base: {}, edits });
  }
  for (let left = writes; left > 0 && stored(); left--) await change(stored() as JsonObject);
  // Scaling is the last change in a test case, because afterwards the two servers usually have different
  // `managedFields` (see test/differential/accepted.md).
  if (stored() && subresources.includes('scale') && chance(0.5)) await scale();
  if (life === 'own')
    await writer.delete(pick([{}, { propagationPolicy: pick(['Orphan', 'Foreground']) }, { gracePeriodSeconds: 0 }]));
  return writer.finish();
}

const weightOf = ({ object }: Seed): number => Math.ceil(JSON.stringify(object).length / 300);
