/**
 * Creates, updates or patches an object or a subresource. It combines the write rules of the `api` package with
 * admission, inside the store's optimistic concurrency loop.
 */
import type { Clock, Randomness } from '@flotilla/base';
import {
  type KubeObject,
  type ObjectWrite,
  type Resource,
  type Settled,
  type Target,
  type WriteRequest,
  checkNewObject,
  generateNameConflict,
  isReason,
  objectWrite,
  groupResourceOf,
  storedIfUnchanged,
} from '@flotilla/api';
import type { EtcdClient } from '@flotilla/store-client';
import type { Admission } from '../admission/admission.ts';
import type { ClusterReaders } from '../admission/cluster-reader.ts';
import type { AdmissionAttributes, Reservation } from '../admission/plugin.ts';
import { RequestSlice } from '../request/scheduler.ts';
import type { Behavior } from './behavior.ts';
import type { Life } from './life-guard.ts';
import { withConversions } from '../cache/served-versions.ts';
import { type Write, type WriteContext } from './request.ts';
import { objectKey } from '../store/keys.ts';
import type { KindCache } from '../cache/kind-cache.ts';
import { readCached } from '../cache/stored-object.ts';
import type { Guard } from '../store/guard.ts';
import { type Change, transactWrite } from './transact.ts';

export interface WriteSources {
  readonly client: EtcdClient;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly admission: Admission;
  behaviorOf(resource: Resource): Behavior;
  /** Returns the guards for the objects that must exist when the target is created, such as its namespace. */
  lives(target: Target): readonly Life[];
  /** Provides admission plugins with read access to the cluster's objects. */
  readonly clusterReaders: ClusterReaders;
  cacheOf(target: Target): KindCache;
}

export interface Written {
  /** The written object, in the form that is returned to the caller. */
  readonly object: KubeObject;
  /** The serialized JSON of `object`, if it is already available. */
  readonly json: Buffer | undefined;
  /** True if the write created the object. */
  readonly isNew: boolean;
}

/** Maximum number of names that are tried for one `generateName`. */
const drawnNamesMax = 8;

/**
 * Performs a create, update or patch, including admission, and returns the written object.
 * @throws ApiError AlreadyExists, NotFound, Conflict, Invalid, LeaderFenced, or any error from admission.
 */
export async function writeObject(sources: WriteSources, write: Write, context: WriteContext): Promise<Written> {
  const slice = new RequestSlice();
  const rules = objectWrite(writeRequest(write, context), sources);
  if (slice.isOver) await slice.renew();
  for (let tries = 1; ; tries++) {
    try {
      const { object, json, isNew } = await written(sources, write, rules, context);
      const seen = rules.view(object);
      return { object: seen, json: seen === object ? json : undefined, isNew };
    } catch (error) {
      if (!rules.drawsName || !isReason(error, 'AlreadyExists')) throw error;
      if (tries === drawnNamesMax) {
        throw generateNameConflict(groupResourceOf(write.target), error.status.details?.name ?? '');
      }
    }
  }
}

/**
 * Builds the `WriteRequest` for the `api` package. The fields are listed one by one, because an object spread with
 * additional fields is very slow in V8.
 */
function writeRequest(write: Write, { fieldValidation, warn, isQuiet }: WriteContext): WriteRequest {
  const { operation, target, subresource, body, decoded, contentType, fieldManager, force } = write;
  return {
    operation,
    target,
    subresource,
    body,
    decoded,
    contentType,
    fieldManager,
    force,
    fieldValidation,
    warn,
    isQuiet,
  };
}

async function written(
  sources: WriteSources,
  write: Write,
  rules: ObjectWrite,
  context: WriteContext,
): Promise<Written> {
  const { client } = sources;
  const { target, operation, subresource } = write;
  // A write to a subresource never creates the object, so its namespace and CustomResourceDefinition need not be
  // checked.
  const lives = subresource === '' ? sources.lives(target) : [];
  const isCreation = operation === 'create' && subresource === '';
  let isNew = false;
  const cache = sources.cacheOf(target);
  const { object, json, revision } = await transactWrite(target, context, {
    client,
    cache,
    known: isCreation ? 'nothing' : readCached(cache, objectKey(target)),
    compute(stored) {
      isNew = stored === undefined;
      // Nothing after this call may throw. Admission can take reservations, such as a lock on a namespace's quotas,
      // which are released only when the transaction ends.
      return admitted(sources, { target, operation, subresource, lives }, rules, stored, context);
    },
  });
  sources.clusterReaders.wrote({ target, change: isNew ? 'create' : 'update', subresource, revision });
  return { object, json, isNew };
}

/**
 * Computes the object that the request describes, runs admission and validation, and adds allocated values such as
 * cluster IPs.
 */
async function admitted(
  { admission, behaviorOf, clusterReaders }: WriteSources,
  {
    target,
    operation,
    subresource,
    lives,
  }: Pick<Write, 'target' | 'operation' | 'subresource'> & { readonly lives: readonly Life[] },
  rules: ObjectWrite,
  stored: KubeObject | undefined,
  context: WriteContext,
): Promise<Change> {
  const { signal } = context;
  const request: AdmittedRequest = {
    operation: operation === 'create' || !stored ? 'CREATE' : 'UPDATE',
    subresource,
    isCreatedByUpdate: !stored && operation !== 'create',
  };
  const attributesOf = (object: KubeObject): AdmissionAttributes =>
    admissionAttributes(request, { target, object, current: stored }, context);
  if (stored && request.operation === 'UPDATE') admission.screen(attributesOf(stored));
  // With webhook conversion, `propose` is aborted at each conversion and restarted once the webhook has responded.
  const wanted = await (target.kind.conversion?.strategy === 'Webhook'
    ? withConversions(target.kind, () => rules.propose(stored))
    : new RequestSlice().run(rules.proposeInSteps(stored)));
  const guards: Guard[] = [];
  if (!stored)
    for (const life of lives) guards.push(await life.guard({ ...target, name: wanted.metadata.name }, signal));
  const behavior = behaviorOf(target.kind.resource);
  const settled = async (proposed: KubeObject): Promise<Settled> => {
    try {
      return await new RequestSlice().run(rules.settleInSteps(stored, proposed));
    } catch (error) {
      if (stored && subresource === '' && isReason(error, 'Invalid')) behavior.checkFirst?.(proposed, stored);
      throw error;
    }
  };
  return clusterReaders.decide(signal, async (cluster) => {
    const proposed = await admission.mutate(attributesOf(wanted), cluster);
    const { type, object } = await settled(proposed);
    const attributes = attributesOf(object);
    await admission.validate(attributes, cluster);
    if (!stored) checkNewObject(object);
    if (type === 'delete') {
      const change = { type, object, operations: behavior.release(object) };
      return withReservations(change, await admission.reserve(attributes, undefined, cluster));
    }
    const lease = await behavior.lease();
    const plan = await behavior.plan(object, stored, signal);
    const reservations = await admission.reserve(attributes, plan.object, cluster);
    const change: Change = {
      type,
      lease,
      object: storedIfUnchanged(plan.object, stored),
      guards: guards.concat(plan.guards),
      operations: plan.operations,
    };
    return withReservations(change, reservations);
  });
}

/**
 * The operation and subresource that admission sees. They are passed explicitly because a request other than DELETE,
 * such as an eviction, can also cause a deletion.
 */
export type AdmittedRequest = Pick<AdmissionAttributes, 'operation' | 'subresource' | 'isCreatedByUpdate'>;

export function admissionAttributes(
  { operation, subresource, isCreatedByUpdate = false }: AdmittedRequest,
  { target, object, current }: { readonly target: Target } & Pick<AdmissionAttributes, 'object' | 'current'>,
  { user, sourceIp, dryRun, options, isConsequence, warn, annotate }: WriteContext,
): AdmissionAttributes {
  return {
    subject: { type: isConsequence === true ? 'consequence' : 'write' },
    user,
    sourceIp,
    operation,
    isCreatedByUpdate,
    options,
    kind: target.kind,
    resource: groupResourceOf(target),
    subresource,
    namespace: target.namespace,
    name: object.metadata.name,
    dryRun,
    object,
    current,
    repeats: undefined,
    warn,
    annotate: annotate ?? unheard,
  };
}

function unheard(): void {
  // The request is not audited, so annotations are discarded.
}

/** Returns the change extended with the guards and operations that admission plugins add to its transaction. */
export function withReservations(change: Change, reservations: readonly Reservation[]): Change {
  if (reservations.length === 0) return change;
  return {
    ...change,
    guards: [...(change.guards ?? []), ...reservations.flatMap(({ guards }) => guards)],
    operations: [...(change.operations ?? []), ...reservations.flatMap(({ operations }) => operations)],
    over: (revision) => {
      for (const { over } of reservations) over(revision);
    },
  };
}
