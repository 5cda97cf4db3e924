/**
 * Encrypts the multicluster resources that can contain a Secret or a chart's values, with the providers for Secrets.
 *
 * A server of Flotilla 0.1.0 can't decrypt them. So every newer server marks its address as a reader, and encryption
 * begins once all running API servers and all Nodes of servers, running or not, are marked. That decision is stored,
 * and never reversed. Each server then rewrites the values that are in plain text or have an old key.
 */
import { type Node, internalAddressOf, nodes } from '@flotilla/api';
import { type Clock, type Logger, decodeUtf8, errorMessageOf, sleep } from '@flotilla/base';
import { type EtcdClient, prefixRange } from '@flotilla/store-client';
import { readyServers } from '../bootstrap/kubernetes-service.ts';
import { decodeStored } from '../cache/version.ts';
import type { DecryptedKeyValue } from '../store/decrypted.ts';
import { type EncryptionRules, standsFor } from './configuration.ts';
import { type Provider, identity } from './providers.ts';

const group = 'apps.clusternet.io';
const plurals = ['manifests', 'descriptions', 'helmreleases', 'localizations', 'globalizations'];
const begunKey = '/flotilla/encryption/deployed-secrets';
const readersPrefix = '/flotilla/encryption/readers/';
const serverLabel = 'node-role.kubernetes.io/control-plane';
const retryMs = 10_000;
const none = new Map<string, readonly Provider[]>();

interface DeployedSecretsOptions {
  /** The client that encrypts with `chains`. */
  readonly client: EtcdClient;
  /** The address that this server advertises. */
  readonly address: string | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface DeployedSecrets {
  /** Returns the providers of the multicluster resources that no rule names, by the prefix of their store keys. */
  chains(): ReadonlyMap<string, readonly Provider[]>;
  /** Waits until every server can read these resources, and encrypts them. */
  run(options: DeployedSecretsOptions, signal: AbortSignal): Promise<void>;
}

export function createDeployedSecrets(configured: EncryptionRules): DeployedSecrets {
  const ruleFor = (name: string) => configured.find(({ resources }) => resources.some((one) => standsFor(one, name)));
  const providers = ruleFor('secrets')?.providers;
  const implied = plurals.filter((plural) => !ruleFor(`${plural}.${group}`));
  if (!providers || implied.length === 0) return { chains: () => none, run: () => Promise.resolve() };
  const prefixes = implied.map((plural) => `/registry/${group}/${plural}/`);
  let chains = new Map(prefixes.map((prefix) => [prefix, [identity, ...providers]]));
  return {
    chains: () => chains,
    async run(options, signal) {
      const { client, clock, logger } = options;
      let reported = '';
      while (!signal.aborted) {
        try {
          const awaited = await beginUnlessAwaiting(options, signal);
          if (awaited === '') {
            chains = new Map(prefixes.map((prefix) => [prefix, [...providers, identity]]));
            for (const prefix of prefixes) await rewriteOutdated(client, prefix, signal);
            return;
          }
          if (awaited !== reported)
            logger.warn('deployed Secrets are encrypted once these servers are upgraded', { servers: awaited });
          reported = awaited;
        } catch (error) {
          if (!signal.aborted) logger.warn('failed to encrypt deployed Secrets', { error: errorMessageOf(error) });
        }
        await sleep(clock, retryMs, signal);
      }
    },
  };
}

/** Returns the addresses of the servers that may be unable to decrypt, or an empty string if encryption has begun. */
async function beginUnlessAwaiting({ client, address }: DeployedSecretsOptions, signal: AbortSignal): Promise<string> {
  const read = async (prefix: string) => (await client.kv.range(prefixRange(prefix), { signal })).kvs;
  if ((await read(begunKey)).length > 0) return '';
  const readers = new Set((await read(readersPrefix)).map(({ key }) => decodeUtf8(key).slice(readersPrefix.length)));
  if (address !== undefined && !readers.has(address)) await client.kv.put({ key: readersPrefix + address }, { signal });
  const machines = (await read(nodes.resource.storagePrefix))
    .map(({ value }) => decodeStored(value) as Node)
    .filter(({ metadata }) => metadata.labels?.[serverLabel] !== undefined)
    .flatMap((node) => internalAddressOf(node) ?? []);
  const running = (await readyServers(client, signal)).map((server) => server.address);
  const awaited = [...new Set([...machines, ...running])].filter((one) => one !== address && !readers.has(one));
  if (awaited.length === 0) await client.kv.put({ key: begunKey }, { signal });
  return awaited.join(', ');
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
