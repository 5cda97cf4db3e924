/** Bootstrap tokens: by the Secret `bootstrap-token-ID` in kube-system, a machine without a credential and a cluster come to trust each other. */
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

/** Undefined for a Secret of another type. */
export function bootstrapTokenOf({ type, data }: Secret): BootstrapToken | undefined {
  if (type !== 'bootstrap.kubernetes.io/token') return undefined;
  const value = (key: string): string => Buffer.from(data?.[key] ?? '', 'base64').toString();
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
