/**
 * The tokens with which machines join, both Secrets in kube-system: Kubernetes' bootstrap tokens for workers
 * (`bootstrap-token-ID`), and Flotilla's server tokens (`server-token-ID`).
 */
import { createHash, createHmac } from 'node:crypto';
import type { Secret } from '../../object.ts';

export interface BootstrapToken {
  readonly id: string;
  readonly secret: string;
  /** Expiration in milliseconds since the epoch. An invalid date counts as expired. */
  readonly endMs: number;
  readonly mayAuthenticate: boolean;
  /** Whether the token signs the `cluster-info` ConfigMap. */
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

/** Undefined for a Secret of another type. */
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

/** A token's signature of the kubeconfig in `cluster-info`: a JWS without its content (RFC 7515, appendix F). */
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

/** A server token is exchanged for the cluster's keys. Its Secret has only hashes, so reading it yields nothing. */
export interface ServerToken {
  /** The `serverTokenHash` of `ID.SECRET`. */
  readonly hash: string;
  /** Expiration in milliseconds since the epoch. A missing or invalid date counts as expired. */
  readonly endMs: number;
  /** The machine that used it first, and the `serverTokenHash` of that machine's random claim. */
  readonly usedBy: { readonly node: string; readonly claimHash: string } | undefined;
}

export const serverTokens = {
  secretType: 'flotilla.dev/server-token',
  secretPrefix: 'server-token-',
  /** `ID.SECRET`; the first group is the ID. */
  form: /^([a-z0-9]{6})\.[a-z0-9]{32}$/,
  group: 'flotilla:server-tokens',
  /** Takes a POST of `{ node, claim }`, and returns the text of each key file by its name. */
  path: '/flotilla/server-keys',
} as const;

export function serverTokenHash(text: string): string {
  return createHash('sha256').update(text).digest('hex');
}

/** Undefined for a Secret of another type. */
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
