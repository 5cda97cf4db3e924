/**
 * Writes the credentials other than certificates: kubeconfigs, static tokens, and the keys that sign ServiceAccount
 * tokens. The files are readable only by their owner.
 */
import { createPublicKey, generateKeyPairSync, randomBytes } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { type KubeconfigContent, buildKubeconfig } from '@flotilla/base/kubeconfig';
import { type KeyPairFiles } from '../state/state-directory.ts';
import { replaceFile } from '@flotilla/base/atomic-file';
import type { CertificateFiles } from './cluster-certificates.ts';
import { publishKubeconfig } from '../state/admin-kubeconfig.ts';

export interface KubeconfigOptions extends Omit<KubeconfigContent, 'credential'> {
  readonly file: string;
  /** Path of the kubeconfig for users, which gets a copy of the entries. Only the administrator has one. */
  readonly published?: string;
  /** Path of the CA certificate. */
  readonly authority: string;
  /** The user's credential: either a client certificate, or the token of the user with this UID in a token file. */
  readonly credential: CertificateFiles | { readonly tokenFile: string; readonly uid: string };
}

/**
 * Writes a self-contained kubeconfig with one cluster and one user.
 * @param selects whether its context becomes the current one in the published kubeconfig
 */
export async function writeKubeconfig(
  { file, published, authority, credential, ...content }: KubeconfigOptions,
  { selects } = { selects: true },
): Promise<void> {
  const base64 = (path: string): string => readFileSync(path).toString('base64');
  const kubeconfig = buildKubeconfig({
    ...content,
    authority: readFileSync(authority, 'utf8'),
    credential:
      'tokenFile' in credential
        ? { token: readToken(credential.tokenFile, credential.uid) }
        : { 'client-certificate-data': base64(credential.certificate), 'client-key-data': base64(credential.key) },
  });
  const text = `${JSON.stringify(kubeconfig, undefined, 2)}\n`;
  // An unedited copy is replaced whole, so that no old names remain after the cluster was moved.
  const read = (path: string): string | undefined => (existsSync(path) ? readFileSync(path, 'utf8') : undefined);
  if (published !== undefined && read(published) === read(file)) replaceFile(published, text);
  replaceFile(file, text);
  if (published !== undefined) await publishKubeconfig({ kubeconfig: published, privateKubeconfig: file }, { selects });
}

export interface TokenUser {
  /** The user's UID in the token file. */
  readonly id: string;
  readonly user: string;
  readonly group?: string;
}

/** Writes a new random token for each user, in the format of `--token-auth-file`. */
export function writeTokenFile(file: string, users: readonly TokenUser[]): void {
  const rows = users.map(({ id, user, group }) => [randomBytes(24).toString('hex'), user, id, group ?? []].flat());
  replaceFile(file, rows.map((row) => `${row.join(',')}\n`).join(''));
}

function readToken(file: string, uid: string): string {
  const rows = readFileSync(file, 'utf8').split('\n');
  const [token] = rows.map((row) => row.split(',')).find((row) => row[2] === uid) ?? [];
  if (token === undefined) throw new Error(`${file} has no token for ${uid}`);
  return token;
}

/**
 * Generates the key pair for signing ServiceAccount tokens, unless it exists. With `flush`, the files are synced to
 * disk so that they survive a power loss.
 */
export function ensureServiceAccountKeys(files: KeyPairFiles, { flush }: { readonly flush: boolean }): void {
  if (existsSync(files.privateKey) && existsSync(files.publicKey)) return;
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  replaceFile(files.publicKey, createPublicKey(privateKey).export({ type: 'spki', format: 'pem' }).toString(), {
    flush,
  });
  // The private key is written last. After a crash between the two writes it is missing, so both keys are generated
  // again.
  replaceFile(files.privateKey, privateKey.export({ type: 'pkcs8', format: 'pem' }).toString(), { flush });
}
