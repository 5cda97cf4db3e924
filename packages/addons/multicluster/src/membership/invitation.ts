/**
 * The argument of `flotilla clusters join`: a bootstrap token, the parent's API servers, and its CA certificate in base64url. No
 * character in it needs quoting in a shell.
 *
 *     flotilla-child:abcdef.0123456789abcdef@10.0.0.1:6443,10.0.0.2:6443/MIIBkTCC…
 */
import { X509Certificate, randomInt } from 'node:crypto';
import { secrets, timestamp } from '@flotilla/api';
import type { ApiClient, KubeconfigOptions } from '@flotilla/api-client';
import { OperatingError, isHostAndPort } from '@flotilla/base';
import { invitedGroup } from '../clusters/names.ts';

/** A way to the parent, with an invitation's token or with a child's. */
export interface ParentAccess {
  /** `host:port` of each API server. */
  readonly servers: readonly string[];
  /** PEM. */
  readonly authority: string;
  readonly token: string;
}

/** Every API server's certificate has the name that is verified, so an address behind NAT works too. */
export function accessAt(server: string, { authority, token }: ParentAccess): KubeconfigOptions {
  const tls = { ca: authority, cert: undefined, key: undefined, serverName: 'kubernetes.default.svc' };
  return { server: `https://${server}`, tls, token };
}

/** @throws OperatingError `INVALID_OPTIONS`; ApiError */
export async function createInvitation(
  admin: ApiClient,
  { servers, authority, ttlMs }: Omit<ParentAccess, 'token'> & { readonly ttlMs: number },
): Promise<string> {
  const invalid = servers.find((server) => !isHostAndPort(server));
  if (invalid !== undefined) throw new OperatingError('INVALID_OPTIONS', `"${invalid}" is not HOST:PORT`);
  const [id = '', secret = ''] = [6, 16].map((length) =>
    Array.from({ length }, () => randomInt(36).toString(36)).join(''),
  );
  await admin.resource(secrets).create({
    apiVersion: 'v1',
    kind: 'Secret',
    metadata: { namespace: 'kube-system', name: `bootstrap-token-${id}` },
    type: 'bootstrap.kubernetes.io/token',
    stringData: {
      'token-id': id,
      'token-secret': secret,
      expiration: timestamp(Date.now() + ttlMs),
      'usage-bootstrap-authentication': 'true',
      'auth-extra-groups': invitedGroup,
    },
  });
  return `flotilla-child:${id}.${secret}@${servers.join()}/${new X509Certificate(authority).raw.toString('base64url')}`;
}

/** @throws OperatingError `INVALID_JOIN_STRING`, which does not quote the text */
export function parseInvitation(text: string): ParentAccess {
  const [, token = '', list = '', certificate = ''] =
    /^flotilla-child:(\w{6}\.\w{16})@([^/]+)\/([\w-]+)$/.exec(text.trim()) ?? [];
  try {
    const servers = list.split(',');
    if (!servers.every(isHostAndPort)) throw new Error('invalid address');
    return { token, servers, authority: new X509Certificate(Buffer.from(certificate, 'base64url')).toString() };
  } catch (cause) {
    const message =
      'this is not an invitation, or it is incomplete: run `flotilla clusters invite` in the parent, and copy the whole line';
    throw new OperatingError('INVALID_JOIN_STRING', message, { cause });
  }
}
