/**
 * This file serves Swarm's `/services` endpoints. A Swarm service is a StackService in the Swarm namespace that was
 * created through this API.
 */
import { randomBytes } from 'node:crypto';
import { notFound, persistentVolumeClaims, secrets, volumePerNodeAnnotation } from '@flotilla/api';
import { awaitCondition, isAlreadyExists, isConflict, unlessAlreadyExists, unlessNotFound } from '@flotilla/api-client';
import { isRecord } from '@flotilla/base';
import { findSpecProblems } from '../plan/problems.ts';
import { isGlobal, isJob } from '../plan/subject.ts';
import { toObjectName } from '../stack-service/names.ts';
import { type StackService, type StackServiceSpec, stackServices } from '../stack-service/stack-service.ts';
import {
  type Call,
  type Collection,
  EngineError,
  type ServiceSpec,
  checkVersion,
  applyQueryFilters,
  toSwarmId,
  lookUp,
  namedBody,
  namedFilters,
  namespace,
} from './engine-api.ts';
import { toStackServiceSpec, storedName, unsupportedIn, withDefaults } from './service-spec.ts';
import { findStored, kindLabel, listStored } from './stored.ts';

export interface SwarmService extends ServiceSpec {
  readonly id: string;
  readonly object: StackService;
  /** The spec that is actually running. After a rollback, it differs from `object.spec`. */
  readonly running: StackServiceSpec;
}

const swarmLabels = { [kindLabel]: 'service' };
/** How long a create or update request waits for the controller to process the new spec. */
const verdictTimeoutMs = 30_000;
const noVerdict =
  'the service is stored, but no controller has seen it yet: check that `flotilla addons list` shows compose as enabled';
const maxConflicts = 10;

export async function listServices({ client, signal }: Call): Promise<readonly SwarmService[]> {
  const labelSelector = Object.entries(swarmLabels).flat().join('=');
  const { items } = await client.resource(stackServices).list({ namespace, labelSelector, signal });
  return items.map((object) => {
    const running = (isAccepted(object) ? object.status?.currentSpec : undefined) ?? object.spec;
    return { ...sourceOf(running), id: toSwarmId(object), object, running };
  });
}

export function findService(all: readonly SwarmService[], ref: string): SwarmService {
  return lookUp(all, { what: 'service', ref }, ({ id, Name }) => ({ id, name: Name }));
}

function isAccepted({ metadata, status }: StackService): boolean {
  return status?.acceptedGeneration === metadata.generation;
}

function sourceOf({ source = '{"Name":""}' }: StackServiceSpec): ServiceSpec {
  return JSON.parse(source) as ServiceSpec;
}

function previousOf({ object }: SwarmService): StackServiceSpec | undefined {
  return isAccepted(object) ? object.status?.previousSpec : object.status?.currentSpec;
}

function describe(service: SwarmService): object {
  const { id, object, running, ...Spec } = service;
  const { metadata, status: { update, ports = [], replicas } = {} } = object;
  const previous = previousOf(service);
  return {
    ID: id,
    Version: { Index: metadata.generation },
    CreatedAt: metadata.creationTimestamp,
    UpdatedAt: update?.startedAt ?? metadata.creationTimestamp,
    Spec,
    PreviousSpec: previous && sourceOf(previous),
    Endpoint: {
      Spec: Spec.EndpointSpec,
      Ports: ports.map(({ target, published, protocol = 'TCP', mode = 'ingress' }) => ({
        Protocol: protocol.toLowerCase(),
        TargetPort: target,
        PublishedPort: published,
        PublishMode: mode,
      })),
    },
    UpdateStatus:
      update && isAccepted(object)
        ? { State: update.state, Message: update.message, StartedAt: update.startedAt, CompletedAt: update.completedAt }
        : undefined,
    ServiceStatus: {
      // As in Swarm, the count includes old tasks during an update, and otherwise includes only healthy tasks.
      RunningTasks: (update && update.completedAt === undefined ? replicas?.running : replicas?.ready) ?? 0,
      DesiredTasks: (isGlobal(running) ? replicas?.desired : running.replicas) ?? 0,
      CompletedTasks: replicas?.completed ?? 0,
    },
    JobStatus: isJob(running) ? { JobIteration: { Index: 0 } } : undefined,
  };
}

export const services: Collection = {
  async list(call) {
    const filters = {
      ...namedFilters<SwarmService>((one) => one),
      mode: ({ running }: SwarmService, value: string) => running.mode === value,
    };
    return applyQueryFilters(await listServices(call), call, filters).map(describe);
  },

  inspect: async (call, ref) => describe(findService(await listServices(call), ref)),

  async create(call) {
    const given = isRecord(call.body) ? call.body : {};
    const source = specIn({
      ...call,
      body: { ...given, Name: given['Name'] || `service-${randomBytes(3).toString('hex')}` },
    });
    const { spec, Warnings } = await prepare(call, source);
    const { apiVersion, kind } = stackServices;
    const metadata = { namespace, name: toObjectName(source.Name), labels: swarmLabels };
    const created = await call.client
      .resource(stackServices)
      .create({ apiVersion, kind, metadata, spec }, { signal: call.signal })
      .catch((error: unknown) => {
        throw isAlreadyExists(error)
          ? new EngineError(409, `name conflicts with an existing object: service ${source.Name} already exists`)
          : error;
      });
    const failure = await verdictOn(call, created);
    if (failure === undefined) return { ID: toSwarmId(created), Warnings };
    if (failure === noVerdict) return { ID: toSwarmId(created), Warnings: [...Warnings, failure] };
    await remove(call, created, source.Name);
    throw new EngineError(400, failure);
  },

  async update(call, ref) {
    const service = findService(await listServices(call), ref);
    checkVersion(call, service.object.metadata.generation ?? 0);
    const source = call.query.get('rollback') === 'previous' ? undefined : specIn(call);
    if (source && source.Name !== service.Name) throw new EngineError(400, 'renaming services is not supported');
    const { spec, Warnings } = source
      ? await prepare(call, source, service.running)
      : { spec: rolledBack(service), Warnings: [] };
    const failure = await verdictOn(call, await replaceSpec(call, service, spec));
    return { Warnings: [...Warnings, ...(failure === undefined ? [] : [failure])] };
  },

  async remove(call, ref) {
    const { object, Name } = findService(await listServices(call), ref);
    await remove(call, object, Name);
  },
};

function specIn(call: Call): ServiceSpec {
  // Null values are removed, because Go clients encode absent fields as null.
  const spec = JSON.parse(JSON.stringify(namedBody(call), (_, value: unknown) => value ?? undefined)) as ServiceSpec;
  if (typeof spec.TaskTemplate?.ContainerSpec?.Image !== 'string')
    throw new EngineError(400, 'a service needs an image');
  return withDefaults(spec);
}

function rolledBack(service: SwarmService): StackServiceSpec {
  const previous = previousOf(service);
  if (!previous) throw new EngineError(400, `service ${service.Name} does not have a previous spec`);
  return { ...previous, update: previous.rollback };
}

/**
 * Validates and translates a Swarm service spec, and creates the PersistentVolumeClaims and the image pull Secret that
 * the service needs.
 */
async function prepare(call: Call, source: ServiceSpec, running?: StackServiceSpec) {
  const { client, signal } = call;
  const networks = await listStored(call, 'network');
  const credentials = credentialsOf(call);
  const secret = { namespace, name: storedName('registry', source.Name) };
  const pullSecrets = credentials ? [secret.name] : running?.task.pullSecrets;
  const spec = toStackServiceSpec(source, { network: (ref) => findStored(networks, 'network', ref), pullSecrets });
  const { warnings, errors } = unsupportedIn(source);
  const problems = [...errors, ...findSpecProblems(spec)];
  if (problems.length > 0) throw new EngineError(400, problems.join('; '));
  if (credentials) {
    const body = {
      apiVersion: 'v1',
      kind: 'Secret',
      metadata: secret,
      type: 'kubernetes.io/dockerconfigjson',
      data: { '.dockerconfigjson': credentials },
    };
    await client
      .resource(secrets)
      .patch(secret, { type: 'application/apply-patch+yaml', body, force: true }, { signal });
  }
  const claims = (spec.task.mounts ?? []).flatMap(({ type, source: name }) => (type === 'volume' && name ? name : []));
  for (const name of claims) {
    const metadata = { namespace, name, annotations: { [volumePerNodeAnnotation]: 'true' } };
    const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } };
    await unlessAlreadyExists(
      client
        .resource(persistentVolumeClaims)
        .create({ apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata, spec: claim }, { signal }),
    );
  }
  return { spec, Warnings: warnings };
}

/**
 * Converts the registry credentials that `--with-registry-auth` sends into a base64-encoded Docker config.json. Returns
 * undefined if the request has none.
 */
function credentialsOf({ registryAuth }: Call): string | undefined {
  const auth: unknown = registryAuth ? JSON.parse(Buffer.from(registryAuth, 'base64url').toString()) : undefined;
  if (!isRecord(auth) || !auth['password'] || typeof auth['serveraddress'] !== 'string') return undefined;
  const config = { auths: { [auth['serveraddress']]: { username: auth['username'], password: auth['password'] } } };
  return Buffer.from(JSON.stringify(config)).toString('base64');
}

/**
 * Replaces the spec of a StackService. Retries after conflicts that were caused only by the controller's status
 * updates.
 */
async function replaceSpec(
  call: Call,
  { object, running }: SwarmService,
  spec: StackServiceSpec,
): Promise<StackService> {
  const resource = call.client.resource(stackServices);
  // After a rollback, the object's spec is still the failed one. To retry that spec, a space is appended to `source`,
  // because the controller only acts on a new generation.
  const isRetry = running.source !== object.spec.source && spec.source === object.spec.source;
  const next = isRetry ? { ...spec, source: `${spec.source} ` } : spec;
  for (let conflicts = 0, present = object; ; conflicts++) {
    try {
      return await resource.update({ ...present, spec: next }, { signal: call.signal });
    } catch (error) {
      if (!isConflict(error) || conflicts === maxConflicts) throw error;
      present = await resource.get(object.metadata, { signal: call.signal });
      checkVersion(call, present.metadata.generation ?? 0);
    }
  }
}

/**
 * Waits until the controller has observed a newly written spec, so that the client's next request does not see the
 * status of the old spec.
 * @returns the status message if the service has failed, `noVerdict` after a timeout, and otherwise undefined
 */
async function verdictOn({ client, signal, clock }: Call, written: StackService): Promise<string | undefined> {
  const { name, generation = 0 } = written.metadata;
  const statusIfObserved = (object: StackService | undefined) => {
    if (!object) throw notFound({ group: stackServices.group, resource: stackServices.plural }, name);
    return (object.status?.observedGeneration ?? 0) >= generation && object.status;
  };
  const wait = { namespace, name, clock, signal, timeoutMs: verdictTimeoutMs };
  const observed = await awaitCondition(client, stackServices, statusIfObserved, wait);
  if (!observed) return noVerdict;
  return observed.phase === 'Failed' ? observed.message : undefined;
}

async function remove({ client, signal }: Call, { metadata, spec }: StackService, name: string): Promise<void> {
  await client.resource(stackServices).delete(metadata, {}, { signal });
  if (spec.task.pullSecrets)
    await unlessNotFound(
      client.resource(secrets).delete({ namespace, name: storedName('registry', name) }, {}, { signal }),
    );
}
