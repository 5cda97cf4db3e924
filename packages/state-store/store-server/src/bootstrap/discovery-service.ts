/**
 * Lets the members of a new cluster find each other through another etcd cluster, using the keys of etcd's v3 discovery
 * protocol. The operator writes the size of the new cluster. Each member writes its name and peer URLs under its id,
 * and waits until that many members have registered. If more register, the earliest ones form the cluster.
 *
 *     /_etcd/registry/TOKEN/_config/size    3
 *     /_etcd/registry/TOKEN/members/ID      m1=http://10.0.0.1:2380
 */
import { readTextFile } from '@flotilla/base/text-file';
import { type Clock, type Logger, decodeUtf8, errorMessageOf, retry, poll } from '@flotilla/base';
import { createOutsideHttps } from '@flotilla/base/outside-https';
import {
  type CallOptions,
  type Channel,
  type ChannelContext,
  authService,
  clampInteger,
  connectService,
  hasAnswered,
  kvService,
  openChannel,
} from '@flotilla/wire';
import { discoveryFailed } from './discovery-failure.ts';
import type { DiscoveryService } from '../config/discovery-options.ts';
import type { ClusterMember } from '../cluster/membership.ts';

/** The interval at which the registered members are polled. */
const lookMs = 500;

interface Registered {
  readonly key: string;
  readonly member: string;
}

/**
 * Registers this member with the discovery service, waits until all members have registered, and returns them in the
 * format of `--initial-cluster`.
 * @throws OperatingError `DISCOVERY_FAILED` if no cluster size is registered, or the cluster is full.
 */
export async function meetThrough(
  service: DiscoveryService,
  { id, name, peerUrls }: Pick<ClusterMember, 'id' | 'name' | 'peerUrls'>,
  { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
): Promise<string> {
  const prefix = `/_etcd/registry/${service.token}`;
  const ownKey = `${prefix}/members/${id.toString(16)}`;
  const registry = new Registry(service, { clock, logger });
  try {
    const size = sizeOf(await registry.read(`${prefix}/_config/size`));
    const isIn = (members: readonly Registered[]): boolean => members.some(({ key }) => key === ownKey);
    const first = async (): Promise<readonly Registered[]> =>
      (await registry.readAll(`${prefix}/members/`)).slice(0, size);
    let members = await first();
    if (!isIn(members) && members.length < size) {
      await registry.write(ownKey, peerUrls.map((url) => `${name}=${url}`).join(','));
      members = await first();
    }
    const isSettled = async (): Promise<boolean> => {
      members = await first();
      if (!isIn(members) || members.length >= size) return true;
      logger.info('waiting for the other members', { found: members.length, size });
      return false;
    };
    if (isIn(members) && members.length < size) await poll(isSettled, { clock, interval: lookMs });
    if (!isIn(members)) throw discoveryFailed(`the cluster "${service.token}" already has its ${size} members`);
    return members.map(({ member }) => member).join(',');
  } finally {
    registry.close();
  }
}

function sizeOf(text: string | undefined): number {
  if (text === undefined) throw discoveryFailed('the cluster size is not registered in the discovery service');
  const size = Number(text);
  if (!Number.isSafeInteger(size) || size < 1)
    throw discoveryFailed(`the cluster size in the discovery service is "${text}", which is not a positive integer`);
  return size;
}

/** Reads and writes the discovery keys through any endpoint. Each request is retried until an endpoint answers. */
class Registry {
  readonly #service: DiscoveryService;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #channels: readonly Channel[];

  constructor(service: DiscoveryService, { clock, logger }: { readonly clock: Clock; readonly logger: Logger }) {
    this.#service = service;
    this.#clock = clock;
    this.#logger = logger;
    this.#channels = service.endpoints.map((endpoint) => openChannel(channelTo(endpoint, service)));
  }

  async read(key: string): Promise<string | undefined> {
    const { kvs } = await this.#ask((kv, options) => kv.Range({ key: Buffer.from(key) }, options));
    return kvs[0] && decodeUtf8(kvs[0].value).trim();
  }

  /** Returns the member registrations under a key prefix, oldest first. */
  async readAll(prefix: string): Promise<readonly Registered[]> {
    const key = Buffer.from(prefix);
    const range_end = Buffer.from(key);
    range_end[range_end.length - 1] = (range_end.at(-1) ?? 0) + 1;
    const { kvs } = await this.#ask((kv, options) => kv.Range({ key, range_end }, options));
    return [...kvs]
      .sort((a, b) => clampInteger(a.create_revision) - clampInteger(b.create_revision))
      .map(({ key: name, value }) => ({ key: decodeUtf8(name).trim(), member: decodeUtf8(value).trim() }))
      .filter(({ member }) => member.includes('='));
  }

  async write(key: string, value: string): Promise<void> {
    await this.#ask((kv, options) => kv.Put({ key: Buffer.from(key), value: Buffer.from(value) }, options));
  }

  close(): void {
    for (const channel of this.#channels) channel.close();
  }

  #ask<T>(call: (kv: KvClient, options: CallOptions) => Promise<T>): Promise<T> {
    const askEach = async (): Promise<T> => {
      for (const channel of this.#channels) {
        try {
          return await this.#askOne(channel, call);
        } catch (error) {
          const fields = { endpoint: channel.target, reason: errorMessageOf(error) };
          this.#logger.warn('the discovery service is not responding', fields);
        }
      }
      throw discoveryFailed('no endpoint responds');
    };
    return retry(askEach, { clock: this.#clock, backoff: 2000 });
  }

  async #askOne<T>(channel: Channel, call: (kv: KvClient, options: CallOptions) => Promise<T>): Promise<T> {
    const { user, dialTimeoutMs, requestTimeoutMs: timeoutMs } = this.#service;
    if (!(await hasAnswered(channel, { timeoutMs: dialTimeoutMs }))) throw new Error('connection timed out');
    const kv = connectService(channel, kvService);
    if (!user) return await call(kv, { timeoutMs });
    const { token } = await connectService(channel, authService).Authenticate(user, { timeoutMs });
    return await call(kv, { timeoutMs, metadata: { token } });
  }
}

type KvClient = ReturnType<typeof connectService<typeof kvService>>;

function channelTo(endpoint: string, service: DiscoveryService): Parameters<typeof openChannel>[0] {
  const [, scheme, target = ''] = /^(?:(https?):\/\/)?([^/]+)/.exec(endpoint) ?? [];
  const { keepaliveMs, keepaliveTimeoutMs, isSecure } = service;
  const isTls = scheme === undefined ? isSecure : scheme === 'https';
  return { target, keepaliveMs, keepaliveTimeoutMs, ...(isTls && { tls: contextOf(service) }) };
}

function contextOf({ certFile, keyFile, caFile, verifies }: DiscoveryService): ChannelContext {
  const read = (path: string | undefined): string | undefined => (path ? readTextFile(path) : undefined);
  const context = createOutsideHttps(process.env).secureContext({
    cert: read(certFile),
    key: read(keyFile),
    ca: read(caFile),
  });
  return { context, verifies, ...(!verifies && { checkServerIdentity: () => undefined }) };
}
