/**
 * A client of the store that seals the values that it writes, and opens those that it reads or watches. Its callers see plain values. It
 * only seals the resources in the rules. A value that was sealed by older rules is marked as `isOutdated`, and the next write of its object
 * seals it by the present rules.
 */
import type { KindRegistry } from '@flotilla/api';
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
} from '@flotilla/etcd-client';
import { type OpenedKeyValue, unsealed } from '../store/opened.ts';
import { type EncryptionRules, standsFor } from './configuration.ts';
import type { Provider } from './providers.ts';

/** Prefix of a resource's keys → its providers. */
type Chains = ReadonlyMap<string, readonly Provider[]>;

/** @param rules those in force: they may be replaced at any time. */
export function sealingClient(client: EtcdClient, rules: () => EncryptionRules, kinds: () => KindRegistry): EtcdClient {
  let known: { readonly rules: EncryptionRules; readonly kinds: KindRegistry; readonly chains: Chains } | undefined;
  const chains = (): Chains => {
    const [present, registry] = [rules(), kinds()];
    if (known?.rules !== present || known.kinds !== registry) {
      known = { rules: present, kinds: registry, chains: chainsOf(present, registry) };
    }
    return known.chains;
  };

  const sealed = (operation: Operation): Operation => {
    if (operation.type === 'txn') return { ...operation, ...sealedTxn(operation) };
    if (operation.type !== 'put' || operation.value === undefined) return operation;
    const place = textOf(operation.key);
    const provider = chainOf(chains(), place)?.[0];
    return provider ? { ...operation, value: seal(provider, operation.value, place) } : operation;
  };
  const sealedTxn = ({ success, failure, ...request }: TxnRequest): TxnRequest => ({
    ...request,
    ...(success && { success: success.map(sealed) }),
    ...(failure && { failure: failure.map(sealed) }),
  });

  const opened = (kv: KeyValue): KeyValue => {
    if (kv.value.length === 0) return kv;
    const place = textOf(kv.key);
    const chain = chainOf(chains(), place);
    return chain ? open(chain, kv, place) : kv;
  };
  const openedTxn = ({ responses, ...response }: TxnResponse): TxnResponse => ({
    ...response,
    responses: responses.map((one): OperationResponse => {
      if (one.type === 'txn') return { type: 'txn', ...openedTxn(one) };
      return one.type === 'range' ? { ...one, kvs: one.kvs.map(opened) } : one;
    }),
  });

  return {
    ...client,
    kv: {
      ...client.kv,
      async range(request, limits) {
        const response = await client.kv.range(request, limits);
        return { ...response, kvs: response.kvs.map(opened) };
      },
      put: (request, limits) => client.kv.put(sealed({ type: 'put', ...request }) as typeof request, limits),
      txn: async (request, limits) => openedTxn(await client.kv.txn(sealedTxn(request), limits)),
    },
    watch(options) {
      const watch = client.watch(options);
      return { requestProgress: () => watch.requestProgress(), [Symbol.asyncIterator]: () => openedBatches(watch) };
    },
  };

  async function* openedBatches(watch: Watch): AsyncGenerator<WatchBatch, void> {
    for await (const batch of watch) {
      if (batch.type !== 'events') yield batch;
      else {
        const events = batch.events.map((event) => ({
          ...event,
          kv: opened(event.kv),
          prevKv: event.prevKv && opened(event.prevKv),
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

/** Prefixes end in a slash, and have two to four of them: `/registry/services/specs/`. */
function chainOf(chains: Chains, place: string): readonly Provider[] | undefined {
  let slash = place.indexOf('/', 1);
  for (let depth = 0; depth < 3 && slash > 0; depth++) {
    const chain = chains.get(place.slice(0, slash + 1));
    if (chain) return chain;
    slash = place.indexOf('/', slash + 1);
  }
  return undefined;
}

function seal(provider: Provider, value: BytesLike, place: string): Uint8Array {
  const sealed = provider.seal(Buffer.from(value), place);
  return provider.prefix === '' ? sealed : Buffer.concat([Buffer.from(provider.prefix), sealed]);
}

/** A value that no provider can open stays unreadable, also a plain one: its reader then fails, and names the missing provider. */
function open(chain: readonly Provider[], kv: KeyValue, place: string): OpenedKeyValue {
  const value = Buffer.from(kv.value.buffer, kv.value.byteOffset, kv.value.byteLength);
  const head = value.subarray(0, 200).toString('latin1');
  const isPlain = !head.startsWith('k8s:enc:');
  for (const [index, { prefix, open: openWith }] of chain.entries()) {
    const isOwn = prefix === '' ? isPlain : head.startsWith(prefix);
    if (!isOwn) continue;
    try {
      return { ...kv, value: openWith(value.subarray(prefix.length), place), isOutdated: index > 0 };
    } catch {
      // While a key is being replaced, the old and the new one may have the same name, so the next one is tried.
      continue;
    }
  }
  return isPlain ? { ...kv, value: unsealed } : kv;
}

function textOf(bytes: BytesLike): string {
  return typeof bytes === 'string' ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString();
}
