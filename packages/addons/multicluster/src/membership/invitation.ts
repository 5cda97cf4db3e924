/**
 * This file creates and parses invitations. An invitation is the argument of `flotilla clusters join`, and consists of
 * a bootstrap token, the parent's API servers, and the parent's CA certificate in base64url. It contains no character
 * that needs quoting in a shell.
 *
 *     flotilla-child:abcdef.0123456789abcdef@10.0.0.1:6443,10.0.0.2:6443/MIIBkTCC…
 */
import { X509Certificate, randomInt } from 'node:crypto';
import { secrets, timestamp } from '@flotilla/api';
import type { ApiClient, KubeconfigOptions } from '@flotilla/api-client';
import { OperatingError, isHostAndPort } from '@flotilla/base';
import { invitedGroup } from '../clusters/names.ts';

/**
 * The addresses and credentials for connecting to the parent cluster. The token is either an invitation's or a child's
 * own.
 */
export interface ParentAccess {
  /** The `host:port` of each of the parent's API servers. */
  readonly servers: readonly string[];
  /** The parent's CA certificate, in PEM. */
  readonly authority: string;
  readonly token: string;
}

/**
 * Returns the connection options for one of the parent's API servers. TLS verifies the name `kubernetes.default.svc`,
 * which every API server's certificate contains, so that an address behind NAT also works.
 */
export function accessAt(server: string, { authority, token }: ParentAccess): KubeconfigOptions {
  const tls = { ca: authority, cert: undefined, key: undefined, serverName: 'kubernetes.default.svc' };
  return { server: `https://${server}`, tls, token };
}

/**
 * Creates a bootstrap token in the parent cluster, and returns an invitation that contains it.
 * @throws OperatingError `INVALID_OPTIONS` if a server address is not HOST:PORT
 * @throws ApiError if the token's Secret cannot be created
 */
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

/**
 * Parses an invitation string.
 * @throws OperatingError `INVALID_JOIN_STRING` if the text is malformed. The message does not quote the text, which may
 *   contain a token.
 */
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
