/**
 * Builds the different requests (create, update, patches, apply, table read) that send a large object through the API
 * server. Writes are dry runs, so that they can be repeated.
 */
import {
  type Kind,
  type KubeObject,
  customResourceDefinitions,
  decodeObject,
  encodeProtobuf,
  flowSchemas,
  hasProtobuf,
} from '@flotilla/api';
import { isRecord } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { type Answer, type Call, type GrowthServer, collectionPath } from './server.ts';

/** A family of test objects of one kind that differ only in size. */
export interface Subject {
  readonly kind: Kind;
  readonly name: string;
  /**
   * The subresource, such as `status`, through which the test writes the fields that it enlarges. Empty for the main
   * resource.
   */
  readonly subresource: string;
  objectAt(size: number): KubeObject;
  /**
   * Returns the object that is already stored when an update or patch arrives. Default: `objectAt` with half the size,
   * so that the write keeps some items and adds others.
   */
  storedAt?(size: number): KubeObject;
}

interface Place {
  readonly collection: string;
  /** The URL path of the stored object, or of its subresource. */
  readonly item: string;
}

type CallFor = (object: KubeObject, place: Place, kind: Kind) => Call;

const dryRun = '?dryRun=All';
const json = (value: unknown): string => JSON.stringify(value);
const protobuf = 'application/vnd.kubernetes.protobuf';

function patch(path: string, type: string, body: unknown): Call {
  return { method: 'PATCH', path, contentType: `application/${type}`, body: json(body) };
}

function apply(item: string, query: string, object: KubeObject): Call {
  return patch(`${item}${dryRun}&${query}`, 'apply-patch+yaml', object);
}

/** Returns a copy of `value` with every list reversed. A different order forces a merge to search for each item. */
function reversed<T>(value: T): T {
  if (Array.isArray(value)) return value.map(reversed).reverse() as T;
  if (!isRecord(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([key, inner]) => [key, reversed(inner)])) as T;
}

/** Builders for the requests that do not need an existing stored object, by operation name. */
const creations = {
  create: (object, { collection }) => ({ method: 'POST', path: collection + dryRun, body: json(object) }),
  // The body is JSON with a YAML comment in front, which forces the server to use its YAML parser.
  'create from YAML': (object, { collection }) => ({
    method: 'POST',
    path: collection + dryRun,
    contentType: 'application/yaml',
    body: `# YAML\n${json(object)}`,
  }),
  'create in protobuf': (object, { collection }, kind) => ({
    method: 'POST',
    path: collection + dryRun,
    contentType: protobuf,
    accept: protobuf,
    body: encodeProtobuf(decodeObject(kind, object).object),
  }),
} satisfies Record<string, CallFor>;

const changes = {
  update: (object, { item }) => ({ method: 'PUT', path: item + dryRun, body: json(object) }),
  'merge patch': (object, { item }) => patch(item + dryRun, 'merge-patch+json', object),
  'strategic merge patch': (object, { item }) => patch(item + dryRun, 'strategic-merge-patch+json', reversed(object)),
  'JSON patch': (object, { item }) => {
    const operations = Object.entries(object).map(([key, value]: [string, unknown]) => ({
      op: 'add',
      path: `/${key}`,
      value,
    }));
    return patch(item + dryRun, 'json-patch+json', operations);
  },
  'apply by the owner': (object, { item }) => apply(item, 'fieldManager=owner', object),
  'apply by another manager': (object, { item }) => apply(item, 'fieldManager=kubectl', reversed(object)),
  'read as a table': (_object, { collection }) => ({
    method: 'GET',
    path: `${collection}?labelSelector=${encodeURIComponent('k1 notin (a,b),!absent')}`,
    accept: 'application/json;as=Table;v=v1;g=meta.k8s.io',
  }),
} satisfies Record<string, CallFor>;

export type Operation = keyof typeof creations | keyof typeof changes;

/** Returns the operations that apply to a subject's kind and subresource, with the simplest one first. */
export function operationsFor({ kind, subresource }: Pick<Subject, 'kind' | 'subresource'>): readonly Operation[] {
  const all = [
    ...(kind.resource.verbs.includes('create') && subresource === '' ? Object.keys(creations) : []),
    ...(kind.resource.verbs.includes('update') ? Object.keys(changes) : []),
  ] as Operation[];
  const needsBuiltIn = new Set<Operation>(['create in protobuf', 'strategic merge patch']);
  return all.filter((operation) => !needsBuiltIn.has(operation) || hasProtobuf(kind));
}

export interface Trial {
  /** Stores the object that the operation needs, if any, and returns the request to measure. */
  prepare(operation: Operation, size: number): Promise<Call>;
  /** Deletes the objects that `prepare` has stored. */
  end(): Promise<void>;
}

let storedCount = 0;

/**
 * Returns a `Trial`, which prepares the API requests for `subject`, a family of test objects that differ only in size.
 * Requests for the same object size share one stored object.
 */
export function startTrial(server: Pick<GrowthServer, 'send' | 'erase'>, subject: Subject): Trial {
  const { kind, subresource } = subject;
  const collection = collectionPath(kind);
  const sizes = new Map<number, KubeObject['metadata']>();
  const objects = new Map<number, KubeObject>();
  const suffix = subresource === '' ? '' : `/${subresource}`;
  const readVersion = async (path: string): Promise<string | undefined> =>
    versionIn(await server.send({ method: 'GET', path, accept: metadataOnly }));

  async function store(size: number): Promise<KubeObject['metadata']> {
    const label = `grown-${storedCount++}`;
    const storeAs = async (object: KubeObject): Promise<KubeObject['metadata'] | undefined> => {
      const name = object.metadata.name.replace(/grown|^n+$/u, label);
      const path = `${collection}/${name}`;
      const named = withName(object, name);
      const main = subresource === 'ephemeralcontainers' ? withoutEphemeralContainers(named) : named;
      const created = await server.send(patch(`${path}?fieldManager=owner`, 'apply-patch+yaml', main));
      if (created.code >= 300) return undefined;
      // The API server soon writes a new definition's status, which would turn a measured update into a cheap conflict.
      if (kind.kind === customResourceDefinitions.kind && versionIn(created) !== undefined)
        await until('the definition has a status', async () => (await readVersion(path)) !== versionIn(created));
      if (suffix) await server.send(patch(`${path}${suffix}?fieldManager=owner`, 'apply-patch+yaml', named));
      return { name };
    };
    // If the API server or the store rejects the object at this size, store an empty one instead, which the measured
    // request then changes.
    const stored =
      (await storeAs(subject.storedAt?.(size) ?? subject.objectAt(Math.ceil(size / 2)))) ??
      (await storeAs(subject.objectAt(0)));
    return stored ?? { name: label };
  }

  return {
    async prepare(operation, size) {
      const object = objects.get(size) ?? subject.objectAt(size);
      objects.set(size, object);
      if (isCreation(operation)) return creations[operation](object, { collection, item: '' }, kind);
      const { name } = sizes.get(size) ?? (await store(size));
      sizes.set(size, { name });
      const item = `${collection}/${name}`;
      const named = withName(object, name);
      // A FlowSchema is updated without a resourceVersion. The API server adds a condition to it shortly after it is
      // stored, so a resourceVersion that is read here would often be outdated when the request is sent.
      if ((operation !== 'update' && operation !== 'JSON patch') || kind.kind === flowSchemas.kind)
        return changes[operation](named, { collection, item: item + suffix });
      const metadata = { ...named.metadata, resourceVersion: await readVersion(item) };
      return changes[operation]({ ...named, metadata }, { collection, item: item + suffix });
    },
    async end() {
      for (const { name } of sizes.values()) await server.erase(kind, name);
    },
  };
}

const metadataOnly = 'application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io';

const versionIn = ({ excerpt }: Answer): string | undefined => /"resourceVersion":"(\d+)"/u.exec(excerpt)?.[1];

function isCreation(operation: Operation): operation is keyof typeof creations {
  return operation in creations;
}

/**
 * Returns a copy of `object` with the given name. For a CustomResourceDefinition or an APIService it also updates the
 * spec, because their names must match their specs.
 */
function withName(object: KubeObject, name: string): KubeObject {
  const spec: unknown = Reflect.get(object, 'spec');
  const metadata = { ...object.metadata, name };
  const [first = '', ...rest] = name.split('.');
  if (!isRecord(spec) || rest.length === 0) return { ...object, metadata };
  const names = isRecord(spec['names']) && { ...spec['names'], plural: first, kind: first.replace('grown-', 'Grown') };
  const follows = names ? { names } : 'versionPriority' in spec && { group: rest.join('.') };
  return Object.assign({ ...object, metadata }, { spec: { ...spec, ...follows } });
}

function withoutEphemeralContainers(pod: KubeObject): KubeObject {
  return Object.assign(
    { ...pod },
    { spec: { ...(Reflect.get(pod, 'spec') as object), ephemeralContainers: undefined } },
  );
}
