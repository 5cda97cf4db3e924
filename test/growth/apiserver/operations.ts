/** The requests that carry a large object through the API server. Writes are dry runs, so that they can be repeated. */
import { type Kind, type KubeObject, decodeObject, encodeProtobuf, hasProtobuf } from '@flotilla/api';
import { isRecord } from '@flotilla/base';
import { type Call, type GrowthServer, collectionPath } from './server.ts';

/** Objects of one kind that differ in their size. */
export interface Subject {
  readonly kind: Kind;
  readonly name: string;
  /** The subresource that writes the part that grows; empty for the object itself. */
  readonly subresource: string;
  objectAt(size: number): KubeObject;
  /** The object that a write finds. Default: `objectAt` with half the size, so that some items stay and others are new. */
  storedAt?(size: number): KubeObject;
}

interface Place {
  readonly collection: string;
  /** The stored object, or its subresource. */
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

/** Another order makes each merge look for its items. */
function reversed<T>(value: T): T {
  if (Array.isArray(value)) return value.map(reversed).reverse() as T;
  if (!isRecord(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([key, inner]) => [key, reversed(inner)])) as T;
}

/** Requests that need no stored object. */
const creations = {
  create: (object, { collection }) => ({ method: 'POST', path: collection + dryRun, body: json(object) }),
  // The comment keeps the server from reading the text as JSON.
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

/** Returns the operations that a subject takes, the plainest first. */
export function operationsFor({ kind, subresource }: Pick<Subject, 'kind' | 'subresource'>): readonly Operation[] {
  const all = [
    ...(kind.resource.verbs.includes('create') && subresource === '' ? Object.keys(creations) : []),
    ...(kind.resource.verbs.includes('update') ? Object.keys(changes) : []),
  ] as Operation[];
  const needsBuiltIn = new Set<Operation>(['create in protobuf', 'strategic merge patch']);
  return all.filter((operation) => !needsBuiltIn.has(operation) || hasProtobuf(kind));
}

export interface Trial {
  /** Stores what the operation needs, and returns its request. */
  prepare(operation: Operation, size: number): Promise<Call>;
  /** Removes the stored objects. */
  end(): Promise<void>;
}

let storedCount = 0;

/** Operations of the same size share their stored object. */
export function startTrial(server: GrowthServer, subject: Subject): Trial {
  const { kind, subresource } = subject;
  const collection = collectionPath(kind);
  const sizes = new Map<number, KubeObject['metadata']>();
  const objects = new Map<number, KubeObject>();
  const suffix = subresource === '' ? '' : `/${subresource}`;

  async function store(size: number): Promise<KubeObject['metadata']> {
    const label = `grown-${storedCount++}`;
    const storeAs = async (object: KubeObject): Promise<KubeObject['metadata'] | undefined> => {
      const name = object.metadata.name.replace(/grown|^n+$/u, label);
      const path = `${collection}/${name}`;
      const named = withName(object, name);
      const main = subresource === 'ephemeralcontainers' ? withoutEphemeralContainers(named) : named;
      const { code } = await server.send(patch(`${path}?fieldManager=owner`, 'apply-patch+yaml', main));
      if (code >= 300) return undefined;
      if (suffix) await server.send(patch(`${path}${suffix}?fieldManager=owner`, 'apply-patch+yaml', named));
      return { name };
    };
    // An object that the server or the store rejects at this size is changed from a small one.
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
      if (operation !== 'update' && operation !== 'JSON patch')
        return changes[operation](named, { collection, item: item + suffix });
      const { excerpt } = await server.send({ method: 'GET', path: item, accept: metadataOnly });
      const metadata = { ...named.metadata, resourceVersion: /"resourceVersion":"(\d+)"/u.exec(excerpt)?.[1] };
      return changes[operation]({ ...named, metadata }, { collection, item: item + suffix });
    },
    async end() {
      for (const { name } of sizes.values()) await server.erase(kind, name);
    },
  };
}

const metadataOnly = 'application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io';

function isCreation(operation: Operation): operation is keyof typeof creations {
  return operation in creations;
}

/** The names of a definition and of an APIService follow from their spec. */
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
