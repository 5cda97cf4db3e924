/** The part of Docker's Engine API that is read here, under its own names. Durations are nanoseconds. */
import type { KubeObject, StringMap } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { type Clock, isRecord } from '@flotilla/base';
import { shortHash } from '../stack-service/names.ts';

/** Swarm's secrets and networks are shared between stacks, so all its objects are in one namespace. */
export const namespace = 'swarm';

/** One request. */
export interface Call {
  readonly client: ApiClient;
  readonly query: URLSearchParams;
  /** Parsed JSON. */
  readonly body: unknown;
  /** The header `X-Registry-Auth`. */
  readonly registryAuth: string | undefined;
  readonly signal: AbortSignal;
  readonly clock: Clock;
}

/** The verbs of `/services`, `/nodes` and the like. `ref` is an ID, the start of one, or a name. */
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
  readonly ForceUpdate?: number;
}

export interface ContainerSpec {
  readonly Image: string;
  readonly Labels?: StringMap;
  readonly Command?: readonly string[];
  readonly Args?: readonly string[];
  readonly Hostname?: string;
  /** `NAME=value`. */
  readonly Env?: readonly string[];
  readonly Dir?: string;
  readonly User?: string;
  readonly Groups?: readonly string[];
  readonly Privileges?: { readonly NoNewPrivileges?: boolean };
  readonly TTY?: boolean;
  readonly OpenStdin?: boolean;
  readonly ReadOnly?: boolean;
  readonly Mounts?: readonly MountSpec[];
  readonly StopGracePeriod?: number;
  readonly Healthcheck?: {
    readonly Test?: readonly string[];
    readonly Interval?: number;
    readonly Timeout?: number;
    readonly StartPeriod?: number;
    readonly Retries?: number;
  };
  /** `ADDRESS NAME…` */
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
  readonly TmpfsOptions?: { readonly SizeBytes?: number };
}

export interface FileTarget {
  readonly Name: string;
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

/** @throws EngineError */
export function namedBody({ body }: Call): Named {
  const name = isRecord(body) ? body['Name'] : undefined;
  if (typeof name === 'string' && /^[a-z0-9][-\w.]{0,63}$/i.test(name)) return body as Named;
  throw new EngineError(400, 'a name is required: up to 64 letters, digits, "-", "_" and "."');
}

/** Swarm's IDs have 25 characters. */
export function toSwarmId({ metadata }: KubeObject): string {
  return (metadata.uid ?? '').replaceAll('-', '').slice(0, 25);
}

/** Finds an object by its ID, its name, or the start of its ID. @throws EngineError */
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

/** @throws EngineError unless the update was made from this version */
export function checkVersion({ query }: Call, version: number): void {
  if (query.get('version') !== String(version)) throw new EngineError(409, 'update out of sequence');
}

export type Filters<T> = Readonly<Record<string, (one: T, value: string) => boolean>>;

/** Applies the query's `filters`. All labels must match, and one value of each other filter. @throws EngineError */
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

/** @param filter `KEY` or `KEY=VALUE` */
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

/** A version for an object that has no generation: it changes with the spec, and with nothing else. */
export function hashSpecVersion(spec: unknown): number {
  return Number.parseInt(shortHash(JSON.stringify(spec), 8), 16);
}
