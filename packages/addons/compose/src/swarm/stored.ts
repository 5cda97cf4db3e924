/**
 * This file serves Swarm's secrets, configs and networks. Each is stored as a Secret or ConfigMap, with its Swarm spec
 * in an annotation. The ConfigMap of a network has no data, and only records that the network exists.
 */
import {
  type Annotation,
  type ConfigMap,
  type Label,
  type Secret,
  configMaps,
  deepEqual,
  secrets,
} from '@flotilla/api';
import { type ResourceType, isAlreadyExists } from '@flotilla/api-client';
import { toObjectName } from '../stack-service/names.ts';
import { type StackServiceSpec, stackServices } from '../stack-service/stack-service.ts';
import {
  type Call,
  type Collection,
  EngineError,
  type Named,
  checkVersion,
  applyQueryFilters,
  toSwarmId,
  lookUp,
  namedBody,
  namedFilters,
  namespace,
  hashSpecVersion,
} from './engine-api.ts';
import { dataKey, hostNetwork, storedName } from './service-spec.ts';

type Kind = 'secret' | 'config' | 'network';
type Holder = Secret | ConfigMap;

interface StoredSpec extends Named {
  /** The content of the secret or config, in base64. */
  readonly Data?: string;
  readonly Driver?: unknown;
  readonly Templating?: unknown;
  readonly Internal?: boolean;
  readonly IPAM?: { readonly Config?: readonly unknown[] | null } | null;
  readonly Options?: Readonly<Record<string, string>> | null;
}

export interface Stored extends StoredSpec {
  readonly id: string;
  /** The Secret or ConfigMap that stores this object. Absent for the predefined network `host`. */
  readonly holder?: Holder;
}

export const kindLabel = 'compose.flotilla.dev/swarm' satisfies Label<{
  on: 'ConfigMap' | 'Secret' | 'StackService';
  value: 'text';
  writer: 'tenant';
  isPublic: false;
}>;
const specAnnotation = 'compose.flotilla.dev/swarm-spec' satisfies Annotation<{
  on: 'ConfigMap' | 'Secret';
  value: 'json';
  writer: 'tenant';
  isPublic: false;
}>;

function typeOf(kind: Kind): ResourceType<Holder> {
  return (kind === 'secret' ? secrets : configMaps) as ResourceType<Holder>;
}

export async function listStored({ client, signal }: Call, kind: Kind): Promise<readonly Stored[]> {
  const { items } = await client
    .resource(typeOf(kind))
    .list({ namespace, labelSelector: `${kindLabel}=${kind}`, signal });
  const all = items.map((holder) => ({ ...specOf(holder), id: toSwarmId(holder), holder }));
  return kind === 'network' ? [{ Name: hostNetwork, Driver: hostNetwork, id: hostNetwork }, ...all] : all;
}

export function findStored(all: readonly Stored[], kind: Kind, ref: string): Stored {
  return lookUp(all, { what: kind, ref }, ({ id, Name }) => ({ id, name: Name }));
}

function specOf({ metadata }: Holder): StoredSpec {
  return JSON.parse(metadata.annotations?.[specAnnotation] ?? '{"Name":""}') as StoredSpec;
}

function dataOf(holder: Holder | undefined): string | undefined {
  return holder?.kind === 'Secret' ? holder.data?.[dataKey] : (holder as ConfigMap | undefined)?.binaryData?.[dataKey];
}

function describe(kind: Kind, { id, holder, ...spec }: Stored): object {
  const created = holder?.metadata.creationTimestamp;
  if (kind === 'network')
    return { ...spec, Id: id, Created: created, Scope: 'swarm', Driver: spec.Driver || 'overlay' };
  const Spec = { ...spec, ...(kind === 'config' && { Data: dataOf(holder) }) };
  return { ID: id, Version: { Index: hashSpecVersion(spec) }, CreatedAt: created, UpdatedAt: created, Spec };
}

function checkSupported(kind: Kind, { Driver, Templating, IPAM, Options }: StoredSpec): void {
  const unsupported = [
    (kind === 'network' ? Driver && Driver !== 'overlay' : Driver) && 'a driver other than the default',
    Templating && 'a template driver',
    IPAM?.Config?.length && 'a custom subnet',
    Options?.['encrypted'] !== undefined && 'encryption',
  ].find(Boolean);
  if (typeof unsupported === 'string') throw new EngineError(400, `a ${kind} with ${unsupported} is not supported`);
}

function uses({ task }: StackServiceSpec, kind: Kind, name: string): boolean {
  if (kind === 'network') return task.networks?.some((one) => one.name === toObjectName(name)) ?? false;
  return task.files?.some((one) => one.name === storedName(kind, name)) ?? false;
}

export function storedCollection(kind: Kind): Collection {
  const type = typeOf(kind);
  const find = async (call: Call, ref: string): Promise<Stored> => findStored(await listStored(call, kind), kind, ref);
  const holderOf = ({ holder, Name }: Stored): Holder => {
    if (!holder) throw new EngineError(403, `${Name} is a pre-defined network and cannot be changed`);
    return holder;
  };
  return {
    async list(call) {
      const filters = {
        ...namedFilters<Stored>((one) => one),
        driver: ({ Driver }: Stored, value: string) => (Driver || 'overlay') === value,
        scope: (_: Stored, value: string) => value === 'swarm',
      };
      return applyQueryFilters(await listStored(call, kind), call, filters).map((one) => describe(kind, one));
    },
    inspect: async (call, ref) => describe(kind, await find(call, ref)),
    async create(call) {
      const { Data = '', ...spec }: StoredSpec = namedBody(call);
      const taken = new EngineError(409, `${kind} ${spec.Name} already exists`);
      if (kind === 'network' && spec.Name === hostNetwork) throw taken;
      checkSupported(kind, spec);
      const annotations = { [specAnnotation]: JSON.stringify(spec) };
      const metadata = { namespace, name: storedName(kind, spec.Name), labels: { [kindLabel]: kind }, annotations };
      const content = {
        secret: { data: { [dataKey]: Data } },
        config: { binaryData: { [dataKey]: Data } },
        network: {},
      }[kind];
      const holder = { apiVersion: 'v1', kind: type.kind, metadata, immutable: true, ...content };
      const created = await call.client
        .resource(type)
        .create(holder, { signal: call.signal })
        .catch((error: unknown) => {
          throw isAlreadyExists(error) ? taken : error;
        });
      return { [kind === 'network' ? 'Id' : 'ID']: toSwarmId(created) };
    },
    async update(call, ref) {
      const holder = holderOf(await find(call, ref));
      const present = specOf(holder);
      const { Data = dataOf(holder), Name, Labels = null }: StoredSpec = namedBody(call);
      checkVersion(call, hashSpecVersion(present));
      if (Name !== present.Name || Data !== dataOf(holder)) {
        throw new EngineError(400, `only updates to Labels are allowed: give the changed ${kind} a new name`);
      }
      if (deepEqual(Labels, present.Labels)) return {};
      const annotations = { ...holder.metadata.annotations, [specAnnotation]: JSON.stringify({ ...present, Labels }) };
      await call.client
        .resource(type)
        .update({ ...holder, metadata: { ...holder.metadata, annotations } }, { signal: call.signal });
      return {};
    },
    async remove(call, ref) {
      const { client, signal } = call;
      const stored = await find(call, ref);
      const { items } = await client.resource(stackServices).list({ namespace, signal });
      const user = items.find(({ spec, status }) =>
        [spec, status?.currentSpec ?? spec].some((one) => uses(one, kind, stored.Name)),
      );
      if (user) throw new EngineError(400, `${kind} ${stored.Name} is in use by service ${toSwarmId(user)}`);
      await client.resource(type).delete(holderOf(stored).metadata, {}, { signal });
    },
  };
}
