/**
 * The single code path for create, update and patch, of an object or a subresource. It does no I/O: the registry
 * combines it with the store, and the in-memory server with a map, so both produce the same objects and the same
 * errors.
 *
 * A write has two phases, with mutating admission between them:
 *
 *     propose(stored)            decode, patch or apply, defaults, strategy, managed fields
 *     settle(stored, proposed)   defaults and strategy again, validation
 *
 * After a conflict with another writer, both phases may run again with a newer stored object. `stored` is undefined if
 * the object does not exist. A large object takes seconds to process, so each phase also has a generator variant that
 * lets the server do other work between steps.
 */
import type { Clock, Randomness } from '@flotilla/base';
import type { FieldValidation } from '../decode-body.ts';
import type { FieldError } from '../field-error.ts';
import type { KubeObject, NamedMeta } from '../object.ts';
import { withMetadata } from '../object-rules.ts';
import { generatedName } from '../random-name.ts';
import { inStoredForm, respellQuantities } from '../go-form.ts';
import { alreadyExists, badRequest, conflict, invalidObject, methodNotAllowed, notFound } from '../status.ts';
import { type Steps, atOnce, noSteps } from '../steps.ts';
import { timestamp } from '../units/time.ts';
import { isOver } from './deletion.ts';
import { type Desired, desiredBy } from './desired.ts';
import { isApply, managedFieldsAfter } from './managed-fields-after.ts';
import {
  checkNewObject,
  checkPreconditions,
  checkVersion,
  keptMetadata,
  newMetadata,
  newUid,
  withDistinctOwners,
} from './metadata.ts';
import { type ServedPart, servedPart } from './served-part.ts';
import { type Target, groupResourceOf } from './target.ts';
import { isFromTemplate, sharedByTemplate } from './templates.ts';

export interface WriteRequest {
  readonly operation: 'create' | 'update' | 'patch';
  /** The kind, namespace and name from the request URL. The name is empty on create. */
  readonly target: Target;
  /** The name of the subresource, or the empty string for the main resource. */
  readonly subresource: string;
  /** The request body as JSON text. */
  readonly body: string;
  /** The body of a create or an update, if the caller has already decoded it and checked it against the URL. */
  readonly decoded?: KubeObject | undefined;
  /** The content type of a patch, which selects the patch format. It is ignored for other operations. */
  readonly contentType: string;
  /** The manager name to record in `managedFields`. */
  readonly fieldManager: string;
  /** Whether a server-side apply takes ownership of conflicting fields. */
  readonly force: boolean;
  readonly fieldValidation: FieldValidation;
  /** Adds a `Warning` header to the response. */
  warn(text: string): void;
  /** True if the warnings would be discarded, so that computing them can be skipped. */
  readonly isQuiet?: boolean | undefined;
}

/**
 * The outcome of a write: the object to store or to delete. The type is `delete` if the write leaves a terminating
 * object with no finalizers and no grace period.
 */
export interface Settled {
  readonly type: 'put' | 'delete';
  readonly object: KubeObject;
}

export interface ObjectWrite {
  /**
   * Whether each call of `propose` generates a new random name from `generateName`, so that a name collision can be
   * retried.
   */
  readonly drawsName: boolean;
  /**
   * Computes the object that the request proposes, before mutating admission.
   * @throws ApiError if the request cannot be applied to the stored object.
   */
  propose(stored: KubeObject | undefined): KubeObject;
  /**
   * Applies defaults and the strategy to the object again after mutating admission, and validates the result.
   * @throws ApiError Invalid if validation fails, or BadRequest if a new object has a resourceVersion.
   */
  settle(stored: KubeObject | undefined, proposed: KubeObject): Settled;
  /** Does the same as `propose`, and yields between its steps. */
  proposeInSteps(stored: KubeObject | undefined): Steps<KubeObject>;
  /**
   * Does the same as `settle`, and yields between its steps. It leaves `checkNewObject` to the caller, which runs
   * validating admission first.
   */
  settleInSteps(stored: KubeObject | undefined, proposed: KubeObject): Steps<Settled>;
  /** Converts the stored object to the response, in the API version of the request. */
  view(written: KubeObject): KubeObject;
}

export interface WriteDependencies {
  readonly clock: Clock;
  readonly randomness: Randomness;
  /**
   * Whether every write records `managedFields`. If false, an object has none until its first server-side apply.
   * Default: true.
   */
  readonly keepsManagers?: boolean;
}

/**
 * Prepares the write that a create, update or patch request describes.
 * @throws ApiError MethodNotAllowed for a subresource that does not write the object, or BadRequest for a malformed
 *   body.
 */
export function objectWrite(request: WriteRequest, dependencies: WriteDependencies): ObjectWrite {
  const { target, operation, subresource } = request;
  const part = servedPart(target.kind, subresource);
  if (!part) throw methodNotAllowed(groupResourceOf(target), operation);
  const { view } = part;
  if (operation !== 'create' || subresource !== '') {
    const phases = replacement(request, part, desiredBy(request, part, dependencies), dependencies);
    return writeOf(phases, { drawsName: false, view });
  }
  const { metadata, anonymous } = newObject(request, part, dependencies);
  return writeOf(creation(request, anonymous, dependencies), { drawsName: isNameless(metadata), view });
}

interface WritePhases {
  readonly propose: ObjectWrite['proposeInSteps'];
  readonly settle: ObjectWrite['settleInSteps'];
}

function writeOf(
  { propose, settle }: WritePhases,
  { drawsName, view }: Pick<ObjectWrite, 'drawsName' | 'view'>,
): ObjectWrite {
  return {
    drawsName,
    propose: (stored) => atOnce(propose(stored)),
    settle(stored, proposed) {
      const settled = atOnce(settle(stored, proposed));
      if (!stored) checkNewObject(settled.object);
      return settled;
    },
    proposeInSteps: propose,
    settleInSteps: settle,
    view,
  };
}

function isNameless({ name, generateName = '' }: NamedMeta): boolean {
  return name === '' && generateName !== '';
}

/**
 * Decodes the body of a create request. Returns its metadata, and a function that builds the object before it gets a
 * UID and a generated name.
 * @throws ApiError BadRequest if the body is malformed.
 */
function newObject(
  request: WriteRequest,
  part: ServedPart,
  dependencies: WriteDependencies,
): { readonly metadata: NamedMeta; readonly anonymous: () => Steps<KubeObject> } {
  const sentBy = (asked: WriteRequest): KubeObject => atOnce(desiredBy(asked, part, dependencies)(undefined));
  if (!isFromTemplate(request)) {
    const sent = sentBy(request);
    return { metadata: sent.metadata, anonymous: () => anonymousObject(request, sent, dependencies) };
  }
  const { clock, keepsManagers } = dependencies;
  const template = sharedByTemplate(request, [keepsManagers], (asked) =>
    atOnce(anonymousObject(asked, sentBy(asked), dependencies)),
  );
  const time = timestamp(clock.wallMs());
  const managedFields = template.metadata.managedFields?.map((entry) => ({ ...entry, time }));
  return { metadata: template.metadata, anonymous: () => noSteps(withMetadata(template, { managedFields })) };
}

/**
 * Builds a new object with its defaults and `managedFields`, but still without a UID, creation timestamp or generated
 * name.
 */
function* anonymousObject(request: WriteRequest, sent: KubeObject, dependencies: WriteDependencies): Steps<KubeObject> {
  const { clock, keepsManagers = true } = dependencies;
  const { target } = request;
  const given = target.kind.toStored({ ...sent, metadata: newMetadata(sent.metadata, target) });
  const object = withDefaults(request, withDistinctOwners(given, request), clock);
  if (!keepsManagers && !isApply(request)) return object;
  yield;
  const managedFields = yield* managedFieldsAfter(request, { stored: undefined, sent, object, nowMs: clock.wallMs() });
  return withMetadata(object, { managedFields });
}

function creation(
  request: WriteRequest,
  anonymous: () => Steps<KubeObject>,
  { clock, randomness }: WriteDependencies,
): WritePhases {
  const { target } = request;
  const { resource } = target.kind;
  const identity = { uid: newUid(randomness), creationTimestamp: timestamp(clock.wallMs()) };

  return {
    *propose(stored) {
      if (stored) throw alreadyExists(groupResourceOf(target), stored.metadata.name);
      const object = yield* anonymous();
      yield;
      const { name: given, generateName = '' } = object.metadata;
      const name = isNameless(object.metadata) ? generatedName(generateName, () => randomness.next()) : given;
      return prepareForCreate(request, withMetadata(object, { name, ...identity }));
    },
    *settle(_stored, proposed) {
      const completed = withDefaults(request, withDistinctOwners(withMetadata(proposed, identity), request), clock);
      yield;
      const object = prepareForCreate(request, completed);
      yield;
      check(target, object, [
        ...resource.validate(object),
        ...(target.kind.validateVersion?.(object, undefined) ?? []),
      ]);
      yield;
      warnOf(request, object, undefined);
      return { type: 'put', object };
    },
  };
}

function replacement(
  request: WriteRequest,
  part: ServedPart,
  desired: Desired,
  dependencies: WriteDependencies,
): WritePhases {
  const { target, operation, subresource } = request;
  const { resource } = target.kind;
  const [storage] = resource.versions;
  const mayCreate =
    subresource === '' && (isApply(request) || (operation === 'update' && resource.strategy.allowCreateOnUpdate));
  let phases: WritePhases | undefined;
  function* anonymous(): Steps<KubeObject> {
    const sent = yield* desired(undefined);
    yield;
    return yield* anonymousObject(request, withoutVersion(target, sent), dependencies);
  }
  const created = (): WritePhases => {
    if (!mayCreate) throw notFound(groupResourceOf(target), target.name);
    return (phases ??= creation(request, anonymous, dependencies));
  };

  return {
    *propose(stored) {
      if (!stored) return yield* created().propose(undefined);
      const sent = yield* desired(stored);
      yield;
      // A UID in the request body is a precondition, except in a patch of the object itself (as opposed to its Scale,
      // for example). In such a patch, validation rejects a different UID as a change of an immutable field.
      if (operation !== 'patch' || part.type !== target.kind)
        checkPreconditions({ uid: sent.metadata.uid }, stored, target);
      // A server-side apply skips the resourceVersion check unless its configuration includes a resourceVersion.
      if (!isApply(request) || sent.metadata.resourceVersion !== undefined) checkVersion(sent, stored, target, part);
      const nowMs = dependencies.clock.wallMs();
      const whole = part.merged(sent, stored, timestamp(nowMs));
      // For a patch, duplicate owner references are removed later, because Kubernetes computes `managedFields` before
      // it removes them.
      const wanted = defaulted(operation === 'patch' ? whole : withDistinctOwners(whole, request));
      const object = storage?.codec.isCompiled ? inStoredForm(storage.model, wanted, stored) : wanted;
      yield;
      const managedFields = part.isUnmanaged
        ? stored.metadata.managedFields
        : yield* managedFieldsAfter(request, { stored, sent, object, nowMs });
      yield;
      const metadata = keptMetadata(object.metadata, stored.metadata, managedFields);
      return prepared({ ...object, metadata }, comparable(stored, object));
    },
    *settle(stored, proposed) {
      if (!stored) return yield* created().settle(undefined, proposed);
      const old = comparable(stored, proposed);
      const object = prepared(defaulted(withDistinctOwners(proposed, request)), old);
      yield;
      check(target, stored, problems(object, old));
      yield;
      if (part.rules === 'object') warnOf(request, object, stored);
      return { type: isOver(object) ? 'delete' : 'put', object };
    },
  };

  /**
   * Returns the stored object, but with the new object's spelling of each quantity whose amount is unchanged. A
   * different spelling then neither increments the generation nor counts as a change of an immutable field.
   */
  function comparable(stored: KubeObject, object: KubeObject): KubeObject {
    if (part.rules !== 'object' || !storage?.codec.isCompiled) return stored;
    return respellQuantities(storage.model, stored, { ...object, metadata: undefined, status: undefined });
  }

  function defaulted(object: KubeObject): KubeObject {
    if (part.rules === 'status') return resource.statusDefaults(object);
    return part.rules === 'none' ? object : withDefaults(request, object, dependencies.clock);
  }

  function prepared(object: KubeObject, stored: KubeObject): KubeObject {
    const now = timestamp(dependencies.clock.wallMs());
    switch (part.rules) {
      case 'object':
        return resource.strategy.prepareForUpdate(object, stored, now);
      case 'status':
        return resource.strategy.prepareForStatusUpdate(object, stored, now);
      case 'none':
        return object;
      default:
        return part.rules.prepare(object, stored, now);
    }
  }

  function problems(object: KubeObject, stored: KubeObject): readonly FieldError[] {
    switch (part.rules) {
      case 'object':
        return [...resource.validateUpdate(object, stored), ...(target.kind.validateVersion?.(object, stored) ?? [])];
      case 'status':
        return resource.validateStatusUpdate(object, stored, timestamp(dependencies.clock.wallMs()));
      case 'none':
        return [];
      default:
        return part.rules.validate(object, stored);
    }
  }
}

/**
 * Removes the resourceVersion from an update that creates its object, because that version refers to an object that was
 * deleted.
 * @throws ApiError Conflict if the update also has a UID, which means that it was intended only for the deleted object.
 */
function withoutVersion(target: Target, sent: KubeObject): KubeObject {
  const { resourceVersion = '', uid = '', ...metadata } = sent.metadata;
  if (!/^\d*$/u.test(resourceVersion)) throw badRequest(`invalid resourceVersion ${JSON.stringify(resourceVersion)}`);
  if (uid === '') return { ...sent, metadata };
  const detail = `Precondition failed: UID in precondition: ${uid}, UID in object meta: `;
  throw conflict(groupResourceOf(target), target.name, detail);
}

function withDefaults(request: WriteRequest, object: KubeObject, clock: Clock): KubeObject {
  const { resource } = request.target.kind;
  const completed = resource.defaults(object);
  return resource.strategy.defaultTimes?.(completed, timestamp(clock.wallMs())) ?? completed;
}

function prepareForCreate({ target, isQuiet, warn }: WriteRequest, object: KubeObject): KubeObject {
  const { strategy } = target.kind.resource;
  if (isQuiet !== true) for (const warning of strategy.preparationWarnings?.(object) ?? []) warn(warning);
  return strategy.prepareForCreate(object);
}

function warnOf({ target, isQuiet, warn }: WriteRequest, object: KubeObject, stored: KubeObject | undefined): void {
  if (isQuiet !== true) for (const warning of target.kind.resource.warnings(object, stored)) warn(warning);
}

function check({ kind }: Target, { metadata }: KubeObject, errors: readonly FieldError[]): void {
  if (errors.length > 0) throw invalidObject(kind, metadata.name, errors);
}
