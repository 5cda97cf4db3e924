/**
 * Encrypts custom resources that no rule names with the providers for Secrets, if their definition has
 * `encryptAnnotation`, or if they already have encrypted objects. So a definition that loses the annotation keeps its
 * objects readable, and never turns them into plain text. Each server rewrites the values of these resources that are
 * in plain text or have an old key.
 */
import { type CustomResourceDefinition, isEncryptedLikeSecrets } from '@flotilla/api';
import { type Clock, type Logger, Wakeup, decodeUtf8, repeat } from '@flotilla/base';
import { type EtcdClient, prefixRange } from '@flotilla/store-client';
import { type DecryptedKeyValue, isEncrypted } from '../store/decrypted.ts';
import { type EncryptionRules, standsFor } from './configuration.ts';
import { type Provider, identity } from './providers.ts';

/** A server of 0.2.0 begins to encrypt its custom resources only when every server has put its address here. */
const readersPrefix = '/flotilla/encryption/readers/';
/** Matches the start of a custom object's key. Only the group of a custom resource must have a dot. */
const customPrefix = /^\/registry\/[^/.]+\.[^/]+\/[^/]+\//u;

interface RewriteOptions {
  /** The client that encrypts with `providersFor`. */
  readonly client: EtcdClient;
  /** The address that this server advertises. */
  readonly address: string | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface LikeSecrets {
  /**
   * Returns the providers for a store key that no rule covers, or undefined if its value is in plain text.
   * @param stored the key's value, if it is being read
   */
  providersFor(etcdKey: string, stored?: Uint8Array): readonly Provider[] | undefined;
  /** Must be called with each version of a definition, before its resource is served. */
  noteDefinition(definition: CustomResourceDefinition): void;
  run(options: RewriteOptions, signal: AbortSignal): Promise<void>;
}

/** Returns undefined if Secrets are not encrypted. */
export function encryptLikeSecrets(rules: EncryptionRules): LikeSecrets | undefined {
  const ruleFor = (name: string) => rules.find(({ resources }) => resources.some((one) => standsFor(one, name)));
  const providers = ruleFor('secrets')?.providers;
  if (!providers) return undefined;
  const chain = [...providers, identity];
  /** The key prefixes of the resources that are encrypted, and of those that wait for `run`. */
  const [encrypted, unchecked] = [new Set<string>(), new Set<string>()];
  /** Whether each definition had the annotation when it was last seen, by its key prefix. */
  const annotated = new Map<string, boolean>();
  const wakeup = new Wakeup();
  return {
    providersFor(etcdKey, stored) {
      const prefix = customPrefix.exec(etcdKey)?.[0];
      if (prefix === undefined) return undefined;
      if (stored && isEncrypted(stored)) encrypted.add(prefix);
      return encrypted.has(prefix) ? chain : undefined;
    },
    noteDefinition({ metadata, spec }) {
      const prefix = `/registry/${spec.group}/${spec.names.plural}/`;
      const isAnnotated = isEncryptedLikeSecrets({ metadata });
      if (annotated.get(prefix) === isAnnotated || ruleFor(metadata.name)) return;
      annotated.set(prefix, isAnnotated);
      if (isAnnotated) encrypted.add(prefix);
      unchecked.add(prefix);
      wakeup.wake();
    },
    run({ client, address, clock, logger }, signal) {
      let isMarked = address === undefined;
      const rewrite = async (): Promise<void> => {
        if (!isMarked) await client.kv.put({ key: `${readersPrefix}${address}` }, { signal });
        isMarked = true;
        for (const prefix of unchecked) {
          // Reading one object shows whether a resource without the annotation is encrypted.
          await client.kv.range({ ...prefixRange(prefix), limit: 1 }, { signal });
          if (encrypted.has(prefix)) await rewriteOutdated(client, prefix, signal);
          unchecked.delete(prefix);
        }
      };
      const warning = { logger, message: 'failed to encrypt custom resources' };
      return repeat(rewrite, { clock, signal, periodMs: 3_600_000, backoff: 10_000, wakeup, warning });
    },
  };
}

async function rewriteOutdated(client: EtcdClient, prefix: string, signal: AbortSignal): Promise<void> {
  for (let from: string | undefined = prefix; from !== undefined;) {
    const page = await client.kv.range({ ...prefixRange(prefix), key: from, limit: 32 }, { signal });
    const entries: readonly DecryptedKeyValue[] = page.kvs;
    for (const { key, value, modRevision } of entries.filter(({ isOutdated }) => isOutdated === true)) {
      const compare = [{ key, target: 'modRevision', result: 'equal', operand: modRevision }] as const;
      await client.kv.txn({ compare, success: [{ type: 'put', key, value }] }, { signal });
    }
    from = page.more ? `${decodeUtf8(entries.at(-1)?.key)}\0` : undefined;
  }
}
