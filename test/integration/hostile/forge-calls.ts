/**
 * Generates hostile gRPC calls for fuzzing the API server. They carry the same forged objects and patches as the REST
 * requests, as well as values that would not fit in a URL.
 */
import type { Kind } from '@flotilla/api';
import { flotilla, flotillaElectionService, flotillaLeaseService } from '@flotilla/wire';
import { methodTypes } from '@flotilla/wire/descriptor';
import { type Random, forgeGarbage, forgeMessage } from './forge.ts';
import { acceptedObject, forged, pick } from './forge-objects.ts';
import { forgePatch, readQueries, seedName } from './forge-requests.ts';

export interface ForgedCall {
  readonly path: string;
  readonly message: Uint8Array;
  /** True if the call may not finish until the client cancels it, such as a stream or an election campaign. */
  readonly isEndless: boolean;
}

const { v1 } = flotilla;

function refOf(random: Random, { group, version, plural, namespaced, resource }: Kind): flotilla.v1.IResourceRef {
  const odd = ['', '..', 'a/b', '\0', '__proto__', '\ud800', 'x'.repeat(5_000)];
  const subresources = resource.subresources.map(({ name }) => name).filter((name) => name !== 'proxy');
  return {
    group,
    version: random() < 0.02 ? pick(random, odd) : version,
    resource: random() < 0.02 ? pick(random, odd) : plural,
    namespace: random() < 0.05 ? pick(random, odd) : namespaced ? 'default' : '',
    name: random() < 0.1 ? pick(random, odd) : seedName,
    subresource: random() < 0.1 ? pick(random, [...subresources, ...odd]) : '',
  };
}

type Forge = (random: Random, kind: Kind, size: number) => Uint8Array;

const json = (value: unknown): Buffer => Buffer.from(JSON.stringify(value) ?? '');
const forgedObject: Forge = (random, kind, size) =>
  json(forged(kind.model, acceptedObject(kind, seedName), random, size));

/** The fields that all write calls share. Each call is a dry run, so none writes anything. */
function aboutWrite(random: Random) {
  return {
    dry_run: true,
    field_manager: random() < 0.1 ? 'x'.repeat(5_000) : 'hostile',
    field_validation: pick(random, ['', '', 'Strict', 'x']),
    fence:
      random() < 0.1
        ? { key: Buffer.from(pick(random, ['', '/flotilla/elections/x/1', '\0'])), create_revision: -1 }
        : null,
  };
}

function aboutRead(random: Random) {
  const text = (name: string): string => (random() < 0.2 ? (readQueries[name]?.(random) ?? '') : '');
  return {
    resource_version: text('resourceVersion'),
    resource_version_match: text('resourceVersionMatch'),
    field_selector: text('fieldSelector'),
    label_selector: random() < 0.1 ? 'a in (b),'.repeat(20_000) : text('labelSelector'),
  };
}

const resourceCalls: Readonly<Record<string, Forge>> = {
  Get: (random, kind) => v1.GetRequest.encode({ ref: refOf(random, kind), ...aboutRead(random) }).finish(),
  List: (random, kind) =>
    v1.ListRequest.encode({
      ref: refOf(random, kind),
      ...aboutRead(random),
      limit: pick(random, [0, 1, -1, 2 ** 53]),
      continue: random() < 0.3 ? (readQueries['continue']?.(random) ?? '') : '',
    }).finish(),
  Watch: (random, kind) =>
    v1.WatchRequest.encode({
      ref: refOf(random, kind),
      ...aboutRead(random),
      timeout_seconds: pick(random, [-1, 1, 2 ** 53]),
      send_initial_events: random() < 0.5,
    }).finish(),
  Create: (random, kind, size) =>
    v1.CreateRequest.encode({
      ref: { ...refOf(random, kind), name: '' },
      object: forgedObject(random, kind, size),
      ...aboutWrite(random),
    }).finish(),
  Update: (random, kind, size) =>
    v1.UpdateRequest.encode({
      ref: refOf(random, kind),
      object: forgedObject(random, kind, size),
      ...aboutWrite(random),
    }).finish(),
  Patch: (random, kind, size) => {
    const { headers, body } = forgePatch(random, kind, size);
    return v1.PatchRequest.encode({
      ref: refOf(random, kind),
      content_type: headers['content-type'] ?? '',
      patch: body,
      ...aboutWrite(random),
    }).finish();
  },
  Delete: (random, kind) =>
    v1.DeleteRequest.encode({
      ref: refOf(random, kind),
      options: json(pick(random, [{}, [], { preconditions: 1 }, { gracePeriodSeconds: -(2 ** 53) }])),
      dry_run: true,
    }).finish(),
};

/**
 * The paths of the API server's lease and election methods, each with its request type. These methods use etcd's
 * message types.
 */
const electionCalls = [...Object.values(flotillaLeaseService), ...Object.values(flotillaElectionService)].map(
  ({ path }) => {
    const name = path.slice(path.lastIndexOf('/') + 1);
    const etcdPath = path.includes('.Lease/') ? `/etcdserverpb.Lease/${name}` : `/v3electionpb.Election/${name}`;
    return { path, request: methodTypes(etcdPath).request };
  },
);

export function forgeCall(random: Random, kinds: readonly Kind[], size: number): ForgedCall {
  if (random() < 0.1) {
    const { path, request } = pick(random, electionCalls);
    return {
      path,
      message: random() < 0.3 ? forgeGarbage(random, request) : forgeMessage(random, request),
      isEndless: true,
    };
  }
  const [name, forge] = pick(random, Object.entries(resourceCalls));
  const message = Buffer.from(forge(random, pick(random, kinds), size));
  if (random() < 0.05 && message.length > 0)
    message[Math.floor(message.length * random())] = Math.floor(256 * random());
  return { path: `/flotilla.v1.Resources/${name}`, message, isEndless: name === 'Watch' };
}
