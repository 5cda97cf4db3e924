/**
 * Keeps a node's private WireGuard key in a file that only `wg` uses. A replacement waits in a second file until the
 * Node shows its public half. The node and its peers therefore change keys at the same moment, and a boot without the API
 * server uses the key that the peers know.
 */
import { existsSync, mkdirSync, readFileSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { isWireguardKey } from '@flotilla/api';
import { replaceFile } from '@flotilla/base/atomic-file';
import { OperatingError, syncDirectory } from '@flotilla/base';
import { runTool } from '../machine/run-tool.ts';

export interface TunnelKey {
  readonly file: string;
  readonly publicKey: string;
}

export interface TunnelKeys {
  /** Returns the key to use, and creates it if there is none. */
  current(): Promise<TunnelKey>;
  /** Returns the public key that the Node should show: that of the replacement, if one waits. */
  toPublish(): Promise<string>;
  /** Begins to use the waiting replacement if the Node shows its public key, and then returns true. */
  notePublished(publicKey: string | undefined): Promise<boolean>;
}

const keyFile = (directory: string): string => join(directory, 'private-key');
const nextKeyFile = (directory: string): string => `${keyFile(directory)}.next`;

async function createKey(directory: string, file: string): Promise<void> {
  const key = await runTool(['wg', 'genkey']);
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  replaceFile(file, key, { mode: 0o600, flush: true });
}

export const isKeyReplacementPending = (directory: string): boolean => existsSync(nextKeyFile(directory));

/**
 * Asks the kubelet to replace the key. Does nothing while an earlier request is pending.
 * @throws OperatingError `NETWORK_SETUP_FAILED` if `wg` fails
 */
export async function requestKeyReplacement(directory: string): Promise<void> {
  if (!isKeyReplacementPending(directory)) await createKey(directory, nextKeyFile(directory));
}

export function openTunnelKeys(directory: string): TunnelKeys {
  const publicKeys = new Map<string, string>();
  const read = async (file: string): Promise<TunnelKey> => {
    const input = readFileSync(file, 'utf8');
    if (!isWireguardKey(input.trim())) {
      const text = `${file} holds no WireGuard key: delete it, and the node gets a new one`;
      throw new OperatingError('NETWORK_SETUP_FAILED', text);
    }
    const publicKey = publicKeys.get(input) ?? (await runTool(['wg', 'pubkey'], { input })).trim();
    publicKeys.set(input, publicKey);
    return { file, publicKey };
  };
  const current = async (): Promise<TunnelKey> => {
    if (!existsSync(keyFile(directory))) await createKey(directory, keyFile(directory));
    return await read(keyFile(directory));
  };
  const next = async (): Promise<TunnelKey | undefined> =>
    isKeyReplacementPending(directory) ? await read(nextKeyFile(directory)) : undefined;
  return {
    current,
    toPublish: async () => ((await next()) ?? (await current())).publicKey,
    async notePublished(publicKey) {
      const waiting = await next();
      if (!waiting || waiting.publicKey !== publicKey) return false;
      renameSync(waiting.file, keyFile(directory));
      await syncDirectory(directory);
      return true;
    },
  };
}
