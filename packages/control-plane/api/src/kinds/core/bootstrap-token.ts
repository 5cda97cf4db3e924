/**
 * Parses the tokens with which machines join a cluster. Both types are stored as Secrets in kube-system: Kubernetes'
 * bootstrap tokens for workers (`bootstrap-token-ID`), and Flotilla's tokens for servers (`server-token-ID`).
 */
import { createHash, createHmac } from 'node:crypto';
import type { QualifiedName } from '../../metadata-keys.ts';
import type { Secret } from '../../object.ts';

export interface BootstrapToken {
  readonly id: string;
  readonly secret: string;
  /**
   * The token's expiration time, in milliseconds since the epoch. A token with an invalid date is treated as expired.
   */
  readonly endMs: number;
  readonly mayAuthenticate: boolean;
  /** Whether the token may be used to sign the `cluster-info` ConfigMap. */
  readonly maySign: boolean;
  /** The token's groups in addition to `system:bootstrappers`. */
  readonly extraGroups: readonly string[];
}

const dateForm = /^\d{4}-\d{2}-\d{2}T\d{2}:\d{2}:\d{2}(\.\d+)?(Z|[+-]\d{2}:\d{2})$/;

function endMs(expiration: string): number {
  if (expiration === '') return Infinity;
  return dateForm.test(expiration) ? Date.parse(expiration) || 0 : 0;
}

function valuesIn(data: Secret['data']): (key: string) => string {
  return (key) => Buffer.from(data?.[key] ?? '', 'base64').toString();
}

/** Parses a bootstrap token Secret. Returns undefined if the Secret has a different type. */
export function parseBootstrapToken({ type, data }: Secret): BootstrapToken | undefined {
  if (type !== 'bootstrap.kubernetes.io/token') return undefined;
  const value = valuesIn(data);
  const extraGroups = value('auth-extra-groups');
  return {
    id: value('token-id'),
    secret: value('token-secret'),
    endMs: endMs(value('expiration')),
    mayAuthenticate: value('usage-bootstrap-authentication') === 'true',
    maySign: value('usage-bootstrap-signing') === 'true',
    extraGroups: extraGroups === '' ? [] : extraGroups.split(','),
  };
}

/**
 * Signs the kubeconfig in the `cluster-info` ConfigMap with a bootstrap token. Returns a JWS with detached content (RFC
 * 7515, appendix F).
 */
export function clusterInfoSignature(
  kubeconfig: string,
  { id, secret }: Pick<BootstrapToken, 'id' | 'secret'>,
): string {
  const [header, payload] = [JSON.stringify({ alg: 'HS256', kid: id }), kubeconfig].map((text) =>
    Buffer.from(text).toString('base64url'),
  );
  const signature = createHmac('sha256', secret).update(`${header}.${payload}`).digest('base64url');
  return `${header}..${signature}`;
}

/**
 * A token that a joining server exchanges for the cluster's keys. The token's Secret stores only hashes, so reading the
 * Secret does not reveal the token.
 */
export interface ServerToken {
  /** The hash of the full token `ID.SECRET`, as computed by `serverTokenHash`. */
  readonly hash: string;
  /**
   * The token's expiration time, in milliseconds since the epoch. A token with a missing or invalid date is treated as
   * expired.
   */
  readonly endMs: number;
  /**
   * The first machine that used the token, and the `serverTokenHash` of the random `claim` value that the machine sent.
   * It is undefined if the token is unused.
   */
  readonly usedBy: { readonly node: string; readonly claimHash: string } | undefined;
}

export const serverTokens = {
  secretType: 'flotilla.dev/server-token' satisfies QualifiedName,
  secretPrefix: 'server-token-',
  /** Matches a server token, which has the form `ID.SECRET`. The first capture group is the ID. */
  form: /^([a-z0-9]{6})\.[a-z0-9]{32}$/,
  group: 'flotilla:server-tokens',
  /**
   * The API server endpoint that hands out the cluster's keys. It accepts a POST of `{ node, claim }`, and returns the
   * content of each key file by file name.
   */
  path: '/flotilla/server-keys',
} as const;

export function serverTokenHash(text: string): string {
  return createHash('sha256').update(text).digest('hex');
}

/** Parses a server token Secret. Returns undefined if the Secret has a different type. */
export function parseServerToken({ type, data }: Secret): ServerToken | undefined {
  if (type !== serverTokens.secretType) return undefined;
  const value = valuesIn(data);
  const [expiration, claimHash] = [value('expiration'), value('claim-hash')];
  return {
    hash: value('token-hash'),
    endMs: expiration === '' ? 0 : endMs(expiration),
    usedBy: claimHash === '' ? undefined : { node: value('used-by'), claimHash },
  };
}
