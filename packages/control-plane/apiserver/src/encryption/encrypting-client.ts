/**
 * A store client for encryption at rest: it encrypts the values of the configured resources on write, and decrypts them
 * on read and watch. A value that was encrypted under an older configuration is marked `isOutdated`, and the next write
 * re-encrypts it.
 */
import type { KindRegistry } from '@flotilla/api';
import { decodeUtf8 } from '@flotilla/base';
import type {
  BytesLike,
  EtcdClient,
  KeyValue,
  Operation,
  OperationResponse,
  TxnRequest,
  TxnResponse,
  Watch,
  WatchBatch,
} from '@flotilla/store-client';
import { type DecryptedKeyValue, unexpectedPlaintext } from '../store/decrypted.ts';
import { type EncryptionRules, standsFor } from './configuration.ts';
import type { LikeSecrets } from './like-secrets.ts';
import type { Provider } from './providers.ts';

/** Maps the storage key prefix of each encrypted resource to its providers. */
type Chains = ReadonlyMap<string, readonly Provider[]>;

/**
 * Wraps a store client so that it encrypts and decrypts the configured resources.
 * @param rules returns the current encryption rules, which may change at any time.
 * @param likeSecrets has the providers of resources that are encrypted although no rule names them.
 */
export function encryptingClient(
  client: EtcdClient,
  rules: () => EncryptionRules,
  kinds: () => KindRegistry,
  likeSecrets: LikeSecrets | undefined,
): EtcdClient {
  let known: { readonly rules: EncryptionRules; readonly kinds: KindRegistry; readonly chains: Chains } | undefined;
  const chains = (): Chains => {
    const [present, registry] = [rules(), kinds()];
    if (known?.rules !== present || known.kinds !== registry) {
      known = { rules: present, kinds: registry, chains: chainsOf(present, registry) };
    }
    return known.chains;
  };

  const providersFor = (etcdKey: string, stored?: Uint8Array) =>
    chainOf(chains(), etcdKey) ?? likeSecrets?.providersFor(etcdKey, stored);

  const encrypted = (operation: Operation): Operation => {
    if (operation.type === 'txn') return { ...operation, ...encryptedTxn(operation) };
    if (operation.type !== 'put' || operation.value === undefined) return operation;
    const etcdKey = decodeUtf8(operation.key);
    const provider = providersFor(etcdKey)?.[0];
    return provider ? { ...operation, value: encrypt(provider, operation.value, etcdKey) } : operation;
  };
  const encryptedTxn = ({ success, failure, ...request }: TxnRequest): TxnRequest => ({
    ...request,
    ...(success && { success: success.map(encrypted) }),
    ...(failure && { failure: failure.map(encrypted) }),
  });

  const decrypted = (kv: KeyValue): KeyValue => {
    if (kv.value.length === 0) return kv;
    const etcdKey = decodeUtf8(kv.key);
    const chain = providersFor(etcdKey, kv.value);
    return chain ? decrypt(chain, kv, etcdKey) : kv;
  };
  const decryptedTxn = ({ responses, ...response }: TxnResponse): TxnResponse => ({
    ...response,
    responses: responses.map((one): OperationResponse => {
      if (one.type === 'txn') return { type: 'txn', ...decryptedTxn(one) };
      return one.type === 'range' ? { ...one, kvs: one.kvs.map(decrypted) } : one;
    }),
  });

  return {
    ...client,
    kv: {
      ...client.kv,
      async range(request, limits) {
        const response = await client.kv.range(request, limits);
        return { ...response, kvs: response.kvs.map(decrypted) };
      },
      put: (request, limits) => client.kv.put(encrypted({ type: 'put', ...request }) as typeof request, limits),
      txn: async (request, limits) => decryptedTxn(await client.kv.txn(encryptedTxn(request), limits)),
    },
    watch(options) {
      const watch = client.watch(options);
      return { requestProgress: () => watch.requestProgress(), [Symbol.asyncIterator]: () => decryptedBatches(watch) };
    },
  };

  async function* decryptedBatches(watch: Watch): AsyncGenerator<WatchBatch, void> {
    for await (const batch of watch) {
      if (batch.type !== 'events') yield batch;
      else {
        const events = batch.events.map((event) => ({
          ...event,
          kv: decrypted(event.kv),
          prevKv: event.prevKv && decrypted(event.prevKv),
        }));
        yield { ...batch, events };
      }
    }
  }
}

function chainsOf(rules: EncryptionRules, { kinds }: KindRegistry): Chains {
  const chains = new Map<string, readonly Provider[]>();
  for (const { resource } of kinds) {
    const { group, plural } = resource;
    const own = group === '' ? plural : `${plural}.${group}`;
    const rule = rules.find(({ resources }) => resources.some((name) => standsFor(name, own)));
    if (rule) chains.set(resource.storagePrefix, rule.providers);
  }
  return chains;
}

/**
 * Returns the providers for a store key, or undefined if its resource is not encrypted. A resource's prefix ends with a
 * slash and contains two to four slashes, as in `/registry/services/specs/`.
 */
function chainOf(chains: Chains, etcdKey: string): readonly Provider[] | undefined {
  let slash = etcdKey.indexOf('/', 1);
  for (let depth = 0; depth < 3 && slash > 0; depth++) {
    const chain = chains.get(etcdKey.slice(0, slash + 1));
    if (chain) return chain;
    slash = etcdKey.indexOf('/', slash + 1);
  }
  return undefined;
}

function encrypt(provider: Provider, value: BytesLike, etcdKey: string): Uint8Array {
  const ciphertext = provider.encrypt(Buffer.from(value), etcdKey);
  return provider.prefix === '' ? ciphertext : Buffer.concat([Buffer.from(provider.prefix), ciphertext]);
}

/**
 * Decrypts a stored value with the first provider that accepts it. If none does, the value is left unreadable, even if
 * it is plaintext, so that decoding it fails with an error that names the missing provider.
 */
export function decrypt<Entry extends Pick<KeyValue, 'value'>>(
  chain: readonly Provider[],
  kv: Entry,
  etcdKey: string,
): Entry & Pick<DecryptedKeyValue, 'isOutdated'> {
  const value = Buffer.from(kv.value.buffer, kv.value.byteOffset, kv.value.byteLength);
  const head = value.subarray(0, 200).toString('latin1');
  const isPlain = !head.startsWith('k8s:enc:');
  for (const [index, { prefix, decrypt: decryptWith }] of chain.entries()) {
    const isOwn = prefix === '' ? isPlain : head.startsWith(prefix);
    if (!isOwn) continue;
    try {
      return { ...kv, value: decryptWith(value.subarray(prefix.length), etcdKey), isOutdated: index > 0 };
    } catch {
      // During key rotation the old and the new key may have the same name, so try the next one.
      continue;
    }
  }
  return isPlain ? { ...kv, value: unexpectedPlaintext } : kv;
}
