/**
 * This file declares the types of the Docker Engine API that the Swarm endpoints read, with Docker's field names, and
 * the request helpers that the endpoints share. Durations are in nanoseconds.
 */
import type { KubeObject, StringMap } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { type Clock, isRecord } from '@flotilla/base';
import { shortHash } from '../stack-service/names.ts';

/**
 * The Kubernetes namespace of all Swarm objects. There is only one, because Swarm shares secrets and networks between
 * stacks.
 */
export const namespace = 'swarm';

/** The inputs and context of one Engine API request. */
export interface Call {
  readonly client: ApiClient;
  readonly query: URLSearchParams;
  /** The request body, parsed as JSON. */
  readonly body: unknown;
  /** The value of the request's `X-Registry-Auth` header. */
  readonly registryAuth: string | undefined;
  readonly signal: AbortSignal;
  readonly clock: Clock;
}

/**
 * The handlers of one Engine API collection, such as `/services` or `/nodes`. `ref` is an ID, an ID prefix or a name.
 */
export interface Collection {
  list(call: Call): Promise<readonly object[]>;
  inspect(call: Call, ref: string): Promise<object>;
  create?(call: Call): Promise<object>;
  update?(call: Call, ref: string): Promise<object>;
  remove?(call: Call, ref: string): Promise<void>;
}

export class EngineError extends Error {
  readonly httpStatus: number;

  constructor(httpStatus: number, message: string) {
    super(message);
    this.httpStatus = httpStatus;
  }
}

export interface Named {
  readonly Name: string;
  readonly Labels?: StringMap | null;
}

export interface ServiceSpec extends Named {
  readonly TaskTemplate: TaskSpec;
  readonly Mode?: {
    readonly Replicated?: { readonly Replicas?: number };
    readonly Global?: object;
    readonly ReplicatedJob?: { readonly MaxConcurrent?: number; readonly TotalCompletions?: number };
    readonly GlobalJob?: object;
  };
  readonly UpdateConfig?: UpdateConfig;
  readonly RollbackConfig?: UpdateConfig;
  readonly EndpointSpec?: { readonly Mode?: '' | 'vip' | 'dnsrr'; readonly Ports?: readonly PortConfig[] };
}

export interface TaskSpec {
  readonly ContainerSpec: ContainerSpec;
  readonly Resources?: { readonly Limits?: ResourceAmounts; readonly Reservations?: ResourceAmounts };
  readonly RestartPolicy?: { readonly Condition?: 'any' | 'on-failure' | 'none'; readonly MaxAttempts?: number };
  readonly Placement?: {
    readonly Constraints?: readonly string[];
    readonly Preferences?: readonly { readonly Spread?: { readonly SpreadDescriptor: string } }[];
    readonly MaxReplicas?: number;
  };
  readonly Networks?: readonly { readonly Target: string; readonly Aliases?: readonly string[] }[];
  readonly LogDriver?: { readonly Name?: string };
  readonly ForceUpdate?: number;
}

export interface ContainerSpec {
  readonly Image: string;
  readonly Labels?: StringMap;
  readonly Command?: readonly string[];
  readonly Args?: readonly string[];
  readonly Hostname?: string;
  /** Environment variables, each as `NAME=value`. */
  readonly Env?: readonly string[];
  readonly Dir?: string;
  readonly User?: string;
  readonly Groups?: readonly string[];
  readonly Privileges?: { readonly NoNewPrivileges?: boolean };
  readonly TTY?: boolean;
  readonly OpenStdin?: boolean;
  readonly ReadOnly?: boolean;
  readonly Mounts?: readonly MountSpec[];
  readonly Init?: boolean;
  readonly Ulimits?: readonly { readonly Name: string; readonly Soft?: number; readonly Hard?: number }[];
  readonly StopSignal?: string;
  readonly StopGracePeriod?: number;
  readonly Healthcheck?: {
    readonly Test?: readonly string[];
    readonly Interval?: number;
    readonly Timeout?: number;
    readonly StartPeriod?: number;
    readonly Retries?: number;
  };
  /** Extra /etc/hosts entries, each as `ADDRESS NAME…`. */
  readonly Hosts?: readonly string[];
  readonly DNSConfig?: { readonly Search?: readonly string[] };
  readonly Secrets?: readonly { readonly SecretName: string; readonly File: FileTarget }[];
  readonly Configs?: readonly { readonly ConfigName: string; readonly File: FileTarget }[];
  readonly CapabilityAdd?: readonly string[];
  readonly CapabilityDrop?: readonly string[];
}

export interface MountSpec {
  readonly Type?: 'volume' | 'bind' | 'tmpfs';
  readonly Source?: string;
  readonly Target: string;
  readonly ReadOnly?: boolean;
  readonly VolumeOptions?: { readonly NoCopy?: boolean; readonly Subpath?: string };
  readonly TmpfsOptions?: { readonly SizeBytes?: number; readonly Mode?: number };
  readonly BindOptions?: {
    readonly CreateMountpoint?: boolean;
    readonly NonRecursive?: boolean;
    readonly ReadOnlyNonRecursive?: boolean;
    readonly ReadOnlyForceRecursive?: boolean;
  };
}

export interface FileTarget {
  readonly Name: string;
  readonly UID?: string;
  readonly GID?: string;
  readonly Mode?: number;
}

export interface ResourceAmounts {
  readonly NanoCPUs?: number;
  readonly MemoryBytes?: number;
}

export interface UpdateConfig {
  readonly Parallelism?: number;
  readonly Delay?: number;
  readonly Monitor?: number;
  readonly MaxFailureRatio?: number;
  readonly FailureAction?: 'pause' | 'continue' | 'rollback';
  readonly Order?: 'stop-first' | 'start-first';
}

export interface PortConfig {
  readonly Protocol?: string;
  readonly TargetPort: number;
  readonly PublishedPort?: number | undefined;
  readonly PublishMode?: 'ingress' | 'host';
}

/**
 * Returns the request body after checking that it has a valid `Name`.
 * @throws EngineError 400 if the name is missing or invalid
 */
export function namedBody({ body }: Call): Named {
  const name = isRecord(body) ? body['Name'] : undefined;
  if (typeof name === 'string' && /^[a-z0-9][-\w.]{0,63}$/i.test(name)) return body as Named;
  throw new EngineError(400, 'a name is required: up to 64 letters, digits, "-", "_" and "."');
}

/** Returns an object's Swarm ID: its UID without dashes, cut to the 25 characters of a Swarm ID. */
export function toSwarmId({ metadata }: KubeObject): string {
  return (metadata.uid ?? '').replaceAll('-', '').slice(0, 25);
}

/**
 * Finds an object by its ID, its name or a prefix of its ID.
 * @throws EngineError 400 if the prefix is ambiguous, or 404 if nothing matches
 */
export function lookUp<T>(
  all: readonly T[],
  { what, ref }: { readonly what: string; readonly ref: string },
  identify: (one: T) => { readonly id: string; readonly name: string },
): T {
  const exact = all.find((one) => identify(one).id === ref) ?? all.find((one) => identify(one).name === ref);
  const [found, another] = exact === undefined ? all.filter((one) => identify(one).id.startsWith(ref)) : [exact];
  if (another !== undefined) throw new EngineError(400, `${what} ${ref} is ambiguous`);
  if (found === undefined) throw new EngineError(404, `${what} ${ref} not found`);
  return found;
}

/**
 * Checks that an update request is based on the object's current version.
 * @throws EngineError 409 if the `version` query parameter differs from `version`
 */
export function checkVersion({ query }: Call, version: number): void {
  if (query.get('version') !== String(version)) throw new EngineError(409, 'update out of sequence');
}

export type Filters<T> = Readonly<Record<string, (one: T, value: string) => boolean>>;

/**
 * Returns the items that match the `filters` query parameter. An item must match every value of a label filter, and at
 * least one value of each other filter.
 * @throws EngineError 400 if a filter is unknown
 */
export function applyQueryFilters<T>(all: readonly T[], { query }: Call, filters: Filters<T>): readonly T[] {
  const asked: unknown = JSON.parse(query.get('filters') || '{}');
  const tests = Object.entries(isRecord(asked) ? asked : {}).map(([name, given]) => {
    const matches = Object.hasOwn(filters, name) ? filters[name] : undefined;
    if (!matches) throw new EngineError(400, `invalid filter '${name}'`);
    const values = Array.isArray(given) ? given.map(String) : Object.keys(isRecord(given) ? given : {});
    return (one: T) => values[name.endsWith('label') ? 'every' : 'some']((value) => matches(one, value));
  });
  return all.filter((one) => tests.every((test) => test(one)));
}

/**
 * Returns true if the labels match a Docker label filter.
 * @param filter `KEY` or `KEY=VALUE`
 */
export function hasLabel(labels: StringMap | null | undefined, filter: string): boolean {
  const [key = '', ...value] = filter.split('=');
  return labels?.[key] !== undefined && (value.length === 0 || labels[key] === value.join('='));
}

export function namedFilters<T>(describe: (one: T) => Named & { readonly id: string }): Filters<T> {
  return {
    id: (one, value) => describe(one).id.startsWith(value),
    name: (one, value) => describe(one).Name.startsWith(value),
    names: (one, value) => describe(one).Name === value,
    label: (one, value) => hasLabel(describe(one).Labels, value),
  };
}

/**
 * Returns a hash of a spec, for use as the Swarm version of an object that has no generation. The version changes only
 * when the spec changes.
 */
export function hashSpecVersion(spec: unknown): number {
  return Number.parseInt(shortHash(JSON.stringify(spec), 8), 16);
}
