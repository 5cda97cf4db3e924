/**
 * Draws a case while the real server answers it: creates of a seed, then updates, patches and applies of what is stored, then a delete.
 * Most writes are dry runs, so that a difference in one does not end the case. A seed and an index always give the same requests.
 */
import { type JsonObject, seededRandomness } from '@flotilla/base';
import { type Dice, type Published, diceOf, editDrawer } from './draw-edits.ts';
import {
  type Edit,
  directives,
  editText,
  edited,
  emptyCollections,
  jsonPatch,
  mergePatch,
  respelledValues,
  valueAt,
} from './edits.ts';
import { type Case, type Exchange, type Request, type Send, hangUp, isStored, isSuccess } from './exchange.ts';
import type { Seed, Version } from './seeds.ts';

const contentTypes = {
  'json patch': 'application/json-patch+json',
  'merge patch': 'application/merge-patch+json',
  'strategic patch': 'application/strategic-merge-patch+json',
  apply: 'application/apply-patch+yaml',
} as const;
type Verb = 'create' | 'update' | keyof typeof contentTypes;

interface Write {
  readonly verb: Verb;
  readonly version: Version;
  readonly subresource?: string;
  readonly manager: string;
  /** The object that the edits change. */
  readonly base: JsonObject;
  readonly edits: readonly Edit[];
  readonly isDryRun: boolean;
}

/** The seed under the name that it has in a case. */
function named({ object, life }: Seed, index: number): JsonObject {
  if (life === 'standing') return JSON.parse(JSON.stringify(object).replaceAll('standing', 'fresh')) as JsonObject;
  if (life === 'review') return object;
  const name = object.kind === 'IPAddress' ? `198.18.${index >> 8}.${index & 255}` : `c${index}`;
  return { ...object, metadata: { ...object.metadata, name } };
}

const nameOf = (object: JsonObject): string => valueAt(object, ['metadata', 'name']) as string;

const resultOf = ({ base, edits, version: { apiVersion } }: Write): JsonObject =>
  edits.reduce<unknown>(edited, { ...base, apiVersion }) as JsonObject;

function requestOf(write: Write, { name, dice }: { readonly name: string; readonly dice: Dice }): Request {
  const { verb, version, subresource = '', base, edits } = write;
  const query = new URLSearchParams({
    fieldManager: write.manager,
    ...(write.isDryRun && { dryRun: 'All' }),
    ...(dice.chance(0.2) && { fieldValidation: 'Strict' }),
    ...(verb === 'apply' && dice.chance(0.6) && { force: 'true' }),
  }).toString();
  const after = resultOf(write);
  if (verb === 'create') return { method: 'POST', path: `${version.path}?${query}`, body: after };
  const path = `${version.path}/${name}${subresource && '/'}${subresource}?${query}`;
  if (verb === 'update') return { method: 'PUT', path, body: after };
  const change = { before: { ...base, apiVersion: version.apiVersion }, after };
  const bodies = {
    'json patch': () => jsonPatch(edits),
    'merge patch': () => mergePatch(undefined, { ...change, directive: 'none' }),
    'strategic patch': () => mergePatch(version.model, { ...change, directive: dice.pick(directives) }),
    apply: () => after,
  };
  return { method: 'PATCH', path, contentType: contentTypes[verb], body: bodies[verb]() };
}

function titleOf(write: Write): string {
  const { verb, subresource, manager, edits, isDryRun } = write;
  const words = [isDryRun && 'dry-run', verb, subresource, verb === 'apply' && `by ${manager}`];
  const head = words.filter(Boolean).join(' ');
  return edits.length === 0 ? head : `${head}: ${edits.map(editText).join('; ')}`;
}

/** An object with another name, or in another namespace, could collide with that of another case. */
const movesObject = ({ path: [first, second] }: Edit): boolean =>
  first === 'metadata' && (second === 'name' || second === 'namespace');

export interface CaseSource {
  readonly seed: number;
  readonly seeds: readonly Seed[];
  /** The updates, patches and applies in a case. It has a third as many creates. */
  readonly writes: number;
  readonly published: Published;
  readonly send: Send;
}

export async function drawCase({ seed, seeds, writes, published, send }: CaseSource, index: number): Promise<Case> {
  const dice = diceOf(seededRandomness(Math.imul(seed, 0x9e3779b1) ^ Math.imul(index + 1, 0x85ebca6b)));
  const { chance, pick } = dice;
  const drawEdit = editDrawer(dice, published);
  // Each seed once, then the large ones more often: they have more rules.
  const chosen = seeds[index] ?? pick(seeds.flatMap((one) => Array<Seed>(weightOf(one)).fill(one)));
  const { versions, life, subresources } = chosen;
  const [own] = versions as [Version];
  const { status, ...object } = named(chosen, index);
  const exchanges: Exchange[] = [];
  /** The last configuration that each manager has applied to each endpoint. */
  const applied = new Map<string, JsonObject>();
  let name = nameOf(object);
  let stored: JsonObject | undefined;

  async function ask(asked: Omit<Exchange, 'answer'>): Promise<Exchange> {
    const exchange = { ...asked, answer: await send(asked.request) };
    if (exchange.answer !== hangUp) exchanges.push(exchange);
    if (isStored(exchange, exchange.answer)) stored = exchange.answer.body;
    return exchange;
  }

  async function write(wanted: Write): Promise<void> {
    const isDryRun = life !== 'review' && (wanted.isDryRun || life === 'standing' || wanted.edits.some(movesObject));
    const request = requestOf({ ...wanted, isDryRun }, { name, dice });
    const [{ model }, result] = [wanted.version, resultOf(wanted)];
    const asked = { request, empty: emptyCollections(model, result), respelled: respelledValues(model, result) };
    const title = titleOf({ ...wanted, isDryRun });
    const { answer } = await ask({ ...asked, title, isDryRun: isDryRun || life === 'review' });
    if (wanted.verb !== 'apply' || isDryRun || !isSuccess(answer)) return;
    applied.set(`${wanted.manager} ${wanted.subresource ?? ''}`, result);
    await ask({ ...asked, title: `again ${title}`, isDryRun });
  }

  function drawEdits(version: Version, base: JsonObject, focus?: string): readonly Edit[] {
    const edits: Edit[] = [];
    do edits.push(drawEdit({ model: version.model, object: edits.reduce<unknown>(edited, base), focus }));
    while (edits.length < 3 && chance(0.2));
    return edits;
  }

  const get = (title: string): Promise<Exchange> =>
    ask({ title, request: { method: 'GET', path: `${own.path}/${name}` }, isDryRun: false });

  function create(edits: readonly Edit[], isDryRun: boolean): Promise<void> {
    const verb = life !== 'review' && chance(0.35) ? 'apply' : 'create';
    return write({ verb, version: own, manager: 'one', base: object, edits, isDryRun });
  }

  async function scale(): Promise<void> {
    const [verb, manager] = [pick(['merge patch', 'update', 'apply'] as const), pick(['one', 'two'])];
    const version = { ...own, apiVersion: 'autoscaling/v1' };
    const edits = [{ path: ['spec', 'replicas'], value: pick([-1, 0, 1, 3]) }];
    const base = { kind: 'Scale', metadata: { name } };
    await write({ verb, version, subresource: 'scale', manager, base, edits, isDryRun: false });
    await get('get after scale');
  }

  function change(current: JsonObject): Promise<void> {
    const parts = subresources.filter((one) => one !== 'scale');
    const subresource = parts.length > 0 && chance(0.3) ? pick(parts) : '';
    const verb = pick(['update', 'update', 'json patch', 'merge patch', 'strategic patch', 'apply', 'apply'] as const);
    const [version, manager] = [pick(versions), pick(['one', 'one', 'two', 'kubectl'])];
    const focus = subresource === 'status' || subresource === 'approval' ? 'status' : undefined;
    const identity = { kind: object['kind'], metadata: { name } };
    const whole = focus ? { ...identity, status: status ?? {} } : life === 'standing' ? chosen.object : object;
    const configuration = applied.get(`${manager} ${subresource}`) ?? (chance(0.7) ? whole : identity);
    const base = verb === 'apply' ? configuration : current;
    const edits = chance(0.05) ? [] : drawEdits(version, base, focus);
    return write({ verb, version, subresource, manager, base, edits, isDryRun: chance(0.7) });
  }

  for (let left = writes / 3; left > 0; left--) await create(drawEdits(own, object), true);
  if (life === 'own' && chance(0.4)) await create(drawEdits(own, object), false);
  if (life === 'own' && !stored) await create([], false);
  if (life === 'standing') {
    name = nameOf(chosen.object);
    await get('get');
  }
  if (stored && status !== undefined && subresources.includes('status') && chance(0.7)) {
    const edits = [{ path: ['status'], value: status }];
    const common = { version: own, subresource: 'status', manager: 'controller', isDryRun: false };
    await write({ ...common, verb: 'merge patch', base: {}, edits });
  }
  for (let left = writes; left > 0 && stored; left--) await change(stored);
  // It comes last, because the managers mostly differ after it: see docs/divergence.md.
  if (stored && subresources.includes('scale') && chance(0.5)) await scale();
  if (life === 'own') {
    const body = pick([{}, { propagationPolicy: pick(['Orphan', 'Foreground']) }, { gracePeriodSeconds: 0 }]);
    const request = { method: 'DELETE', path: `${own.path}/${name}`, body } as const;
    await ask({ title: `delete: ${JSON.stringify(body)}`, request, isDryRun: false });
  }
  return { index, kind: chosen.object.kind, exchanges };
}

const weightOf = ({ object }: Seed): number => Math.ceil(JSON.stringify(object).length / 300);
