/** Turns a context of the user's own kubeconfig into client options, by kubectl's rules. */
import { resolve } from 'node:path';
import { type Clock, type JsonObject, isRecord, recordsInList, stringOrEmpty } from '@flotilla/base';
import { type Environment, proxyFor } from '@flotilla/base/http-proxy';
import { type KubeconfigContext, type KubeconfigEntry, readInlineOrFile } from '@flotilla/base/kubeconfig';
import { createOutsideHttps } from '@flotilla/base/outside-https';
import { readTextFile } from '@flotilla/base/text-file';
import type { ApiClientOptions } from '../client/client.ts';
import type { BearerToken, RestOnlyOptions } from '../transport/transport.ts';
import { startExecPlugin } from './exec-plugin.ts';
import { createProxyDialer } from './proxy-dialer.ts';
import { cacheToken } from './token-cache.ts';

/** The client options that give the API server's address and the caller's credentials. */
export type Credentials = Pick<ApiClientOptions, 'server' | 'tls' | 'token' | 'credentialPlugin'> & RestOnlyOptions;

export async function contextCredentials(
  { cluster, user }: KubeconfigContext,
  { env, clock }: { readonly env: Environment; readonly clock: Clock },
): Promise<Credentials> {
  const setting = (name: string): string | undefined => stringOrEmpty(cluster.fields[name]) || undefined;
  const [address, proxyUrl, serverName] = ['server', 'proxy-url', 'tls-server-name'].map(setting);
  if (address === undefined) throw new Error('no server found for the cluster');
  const server = address.includes('://') ? address : `http://${address}`;
  const url = new URL(server);
  const ownCa = readInlineOrFile(cluster, 'certificate-authority');
  const skipsTlsVerification = cluster.fields['insecure-skip-tls-verify'] === true;
  if (skipsTlsVerification && ownCa !== undefined)
    throw new Error('a cluster cannot have both a certificate authority and insecure-skip-tls-verify');
  const outside = createOutsideHttps(env);
  const ca = ownCa ?? outside.cas().join('\n');
  const proxy = proxyUrl === undefined ? proxyFor(url, env) : new URL(proxyUrl);
  const dial =
    proxy && createProxyDialer({ proxy, server: url, tls: { ca, rejectUnauthorized: !skipsTlsVerification } }, outside);
  const impersonation = impersonationHeaders(user.fields);
  // Credentials are never sent without TLS.
  if (url.protocol !== 'https:') return { server, dial, headers: impersonation };

  const [cert, key] = ['client-certificate', 'client-key'].map((field) => readInlineOrFile(user, field));
  const token = findToken(user, clock);
  const login = basicAuthorization(user.fields);
  const tls = { ca, cert, key, serverName };
  const credentials = { server, dial, skipsTlsVerification, tls, token, headers: { ...impersonation, ...login } };
  const { exec } = user.fields;
  if (!isRecord(exec) || (token ?? cert ?? login) !== undefined) return credentials;

  const extensions = recordsInList(cluster.fields['extensions']);
  const clusterInfo = {
    server,
    'tls-server-name': serverName,
    'insecure-skip-tls-verify': skipsTlsVerification || undefined,
    'certificate-authority-data': ownCa && Buffer.from(ownCa).toString('base64'),
    'proxy-url': proxyUrl,
    config: extensions.find(({ name }) => name === 'client.authentication.k8s.io/exec')?.['extension'] ?? null,
  };
  const credentialPlugin = await startExecPlugin({ exec, directory: user.directory, cluster: clusterInfo, env, clock });
  return { ...credentials, credentialPlugin };
}

function findToken({ fields, directory }: KubeconfigEntry, clock: Clock): BearerToken | undefined {
  const { token, tokenFile, 'auth-provider': provider } = fields;
  if (stringOrEmpty(tokenFile) !== '')
    return cacheToken(() => readTextFile(resolve(directory, stringOrEmpty(tokenFile))), clock);
  if (stringOrEmpty(token) !== '' || !isRecord(provider)) return stringOrEmpty(token) || undefined;
  // The ID token is not refreshed, because that would use up the refresh token in the user's file.
  const idToken = provider['name'] === 'oidc' && isRecord(provider['config']) && provider['config']['id-token'];
  if (typeof idToken === 'string') return idToken;
  throw new Error('an auth-provider must be "oidc" and have an id-token: use an exec plugin instead');
}

function basicAuthorization({ username, password }: JsonObject): { readonly authorization: string } | undefined {
  const login = `${stringOrEmpty(username)}:${stringOrEmpty(password)}`;
  return login === ':' ? undefined : { authorization: `Basic ${Buffer.from(login).toString('base64')}` };
}

function impersonationHeaders(user: JsonObject): Record<string, string[]> {
  const extra = Object.entries(isRecord(user['as-user-extra']) ? user['as-user-extra'] : {});
  const fields: Record<string, unknown> = {
    user: user['as'],
    uid: user['as-uid'],
    group: user['as-groups'],
    ...Object.fromEntries(extra.map(([name, values]) => [`extra-${encodeURIComponent(name)}`, values])),
  };
  const headers: Record<string, string[]> = {};
  for (const [name, value] of Object.entries(fields)) {
    const values = [value]
      .flat()
      .map(stringOrEmpty)
      .filter((text) => text !== '');
    if (values.length > 0) headers[`impersonate-${name}`] = values;
  }
  return headers;
}
