/** Creates objects from manifests in order, like `kubectl create -f`, after validating all of them with a dry run. */
import { classifyRejection, listMissingObjects } from '@flotilla/api/explanations';
import type { Health } from '../objects/health.ts';
import { type Reference, referenceTo } from '../objects/kinds.ts';
import type { Manifest } from '../objects/manifests.ts';
import { Rejection, describeRequestError, getJson } from './request.ts';
import { sendYaml } from './writes.ts';

export interface Outcome {
  readonly manifest: Manifest;
  /**
   * The result for this manifest. `deferred` means that the object depends on an earlier object in the same text, so
   * the API server cannot validate it yet.
   */
  readonly state: 'valid' | 'deferred' | 'exists' | 'rejected' | 'created' | 'skipped';
  /** An explanation of the result, such as the API server's error message or warnings. */
  readonly message?: string | undefined;
  /** The namespace in which the object is created. Undefined if its kind is cluster-scoped or is not served. */
  readonly namespace?: string | undefined;
  readonly created?: Reference;
  /** Set if the object was rejected because the server does not serve its kind. */
  readonly lacksKind?: true;
}

interface Target {
  /** The default namespace, for objects that do not specify one. */
  readonly namespace: string;
  readonly signal: AbortSignal;
  /** The outcomes of earlier attempts to create the objects in this text. Default: none. */
  readonly earlier?: readonly Outcome[];
}

interface ResourceList {
  readonly resources?: readonly { readonly name: string; readonly kind: string; readonly namespaced: boolean }[];
}

/**
 * Delay in milliseconds between attempts to create a custom resource. A new CustomResourceDefinition takes a moment to
 * be served.
 */
const definitionPauseMs = 500;
const maxDefinitionAttempts = 40;

/** Validates each manifest with a server-side dry run, which changes nothing. Stops early if the signal is aborted. */
export async function checkManifests(manifests: readonly Manifest[], target: Target): Promise<readonly Outcome[]> {
  const outcomes: Outcome[] = [];
  const generated = (target.earlier ?? []).filter(
    ({ state, manifest }) => state === 'created' && manifest.generatesName,
  );
  for (const manifest of manifests) {
    if (target.signal.aborted) break;
    const outcome = takeGenerated(generated, manifest, target) ?? (await submit(manifest, { ...target, dryRun: true }));
    const needed = outcomes.find((earlier) => isNeededBy(earlier, outcome))?.manifest;
    const message = `It needs the ${needed?.kind} ${needed?.name}, so the server checks it only when it is created.`;
    outcomes.push(needed ? { ...outcome, state: 'deferred', message } : outcome);
  }
  return outcomes;
}

/**
 * Handles a manifest that uses `generateName`. If an earlier attempt has already created an object from it, removes
 * that attempt's outcome from `generated` and returns it with the state `exists`. The API server cannot detect such a
 * duplicate, because it would generate a new name.
 */
function takeGenerated(generated: Outcome[], manifest: Manifest, target: Target): Outcome | undefined {
  const index = generated.findIndex(
    (one) =>
      one.manifest.yaml === manifest.yaml &&
      [undefined, manifest.namespace ?? target.namespace].includes(one.namespace),
  );
  const [found] = index < 0 ? [] : generated.splice(index, 1);
  return found && { ...found, manifest, state: 'exists', message: 'An earlier attempt has created it from this text.' };
}

/**
 * Creates the objects in order, and stops at the first failure. Creates nothing if the dry run rejects any object.
 * Objects that already exist are left unchanged.
 */
export async function createManifests(manifests: readonly Manifest[], target: Target): Promise<readonly Outcome[]> {
  const checked = await checkManifests(manifests, target);
  if (checked.some(isRejected)) return checked;
  const outcomes: Outcome[] = [];
  for (const check of checked) {
    if (check.state === 'exists') outcomes.push(check);
    else if (outcomes.some(isRejected)) outcomes.push({ ...check, state: 'skipped', message: undefined });
    else outcomes.push(await createWhenServed(check, target));
  }
  return outcomes;
}

async function createWhenServed({ manifest, state }: Outcome, target: Target): Promise<Outcome> {
  for (let attempt = 1; ; attempt++) {
    const outcome = await submit(manifest, { ...target, dryRun: false });
    if (state !== 'deferred' || !outcome.lacksKind || attempt === maxDefinitionAttempts) return outcome;
    await new Promise((resolve) => setTimeout(resolve, definitionPauseMs));
  }
}

async function submit(manifest: Manifest, options: Target & { readonly dryRun: boolean }): Promise<Outcome> {
  const { apiVersion, kind, yaml } = manifest;
  const { dryRun, signal } = options;
  const root = `${apiVersion.includes('/') ? '/apis' : '/api'}/${apiVersion}`;
  let namespace: string | undefined;
  try {
    // Ask the API server for the resource, because the dashboard's cached discovery has only one version of each kind
    // and can be several seconds old.
    const resource = (await listResources(root, signal)).find((one) => one.kind === kind && !one.name.includes('/'));
    if (!resource) return { manifest, state: 'rejected', message: describeUnknownKind(manifest), lacksKind: true };
    namespace = resource.namespaced ? (manifest.namespace ?? options.namespace) : undefined;
    const path = `${root}${namespace ? `/namespaces/${encodeURIComponent(namespace)}` : ''}/${resource.name}`;
    const { result, warnings } = await sendYaml('POST', path, { yaml, dryRun });
    const accepted = { manifest, namespace, message: warnings && `Warnings: ${warnings}` };
    return dryRun ? { ...accepted, state: 'valid' } : { ...accepted, state: 'created', created: referenceTo(result) };
  } catch (error) {
    const message = describeRequestError(error);
    if (error instanceof Rejection && error.code === 409 && classifyRejection({ message }) === 'exists')
      return { manifest, namespace, state: 'exists', message: 'It is left as it is.' };
    const isUncertain = !dryRun && manifest.generatesName && !(error instanceof Rejection && error.code < 500);
    const caution = isUncertain
      ? ' The object may have been created nevertheless: look for it before you try again.'
      : '';
    return { manifest, namespace, state: 'rejected', message: message + caution };
  }
}

async function listResources(root: string, signal: AbortSignal): Promise<NonNullable<ResourceList['resources']>> {
  try {
    return (await getJson<ResourceList>(root, signal)).resources ?? [];
  } catch (error) {
    if (error instanceof Rejection && error.code === 404) return [];
    throw error;
  }
}

const describeUnknownKind = ({ kind, apiVersion }: Manifest): string =>
  `The server does not have the kind ${kind} in ${apiVersion}.`;

const isRejected = ({ state }: Outcome): boolean => state === 'rejected';

/**
 * Returns true if the later object was rejected only because the earlier object, such as its Namespace, does not exist
 * yet.
 */
function isNeededBy({ manifest: earlier, state }: Outcome, later: Outcome): boolean {
  if (!isRejected(later) || (state !== 'valid' && state !== 'deferred')) return false;
  const { manifest, message = '' } = later;
  if (later.lacksKind) return earlier.defines === `${manifest.apiVersion.split('/')[0]}/${manifest.kind}`;
  const kind = earlier.kind.toLowerCase();
  return listMissingObjects({ message }).some(({ type, name }) => name === earlier.name && type.startsWith(kind));
}

const looks: Readonly<Record<Outcome['state'], Health>> = {
  valid: { tone: 'good', word: 'Valid' },
  deferred: { tone: 'done', word: 'Not checked' },
  exists: { tone: 'waiting', word: 'Already exists' },
  rejected: { tone: 'bad', word: 'Rejected' },
  created: { tone: 'good', word: 'Created' },
  skipped: { tone: 'done', word: 'Not created' },
};

export const outcomeHealth = ({ state, message }: Outcome): Health => ({ ...looks[state], why: message });

/** Returns true if one of the attempts has created each object. Otherwise its text is not in the cluster. */
export function isAllCreated(outcomes: readonly Outcome[], attempts: readonly Outcome[]): boolean {
  const keyOf = ({ manifest, namespace }: Outcome): string => `${namespace} ${manifest.yaml}`;
  const created = new Set(attempts.filter(({ state }) => state === 'created').map(keyOf));
  return outcomes.every((outcome) => created.has(keyOf(outcome)));
}

/** Returns a one-line summary of all outcomes of a dry run or a creation. */
export function summarizeOutcomes(outcomes: readonly Outcome[]): Pick<Health, 'tone'> & { readonly text: string } {
  const count = (...states: readonly Outcome['state'][]): number =>
    outcomes.filter(({ state }) => states.includes(state)).length;
  const objects = (number: number): string => `${number} ${number === 1 ? 'object' : 'objects'}`;
  const [created, rejected, planned] = [count('created'), count('rejected'), count('valid', 'deferred')];
  if (rejected > 0 && created > 0)
    return { tone: 'bad', text: `Created ${objects(created)}, then stopped. Correct the text, and create the rest.` };
  if (rejected > 0) return { tone: 'bad', text: `The server rejects ${objects(rejected)}, so nothing is created.` };
  if (created > 0) return { tone: 'good', text: `Created ${objects(created)}.` };
  if (planned > 0) return { tone: 'good', text: `Ready to create ${objects(planned)}.` };
  return { tone: 'waiting', text: 'There is nothing new to create. To change an object, use its YAML tab.' };
}
