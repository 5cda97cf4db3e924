/**
 * The ServiceAccount token controller, for clients that cannot use the TokenRequest API. It writes a token into each
 * Secret of type `kubernetes.io/service-account-token` that names a ServiceAccount. The token is valid as long as both
 * the Secret and the ServiceAccount exist. The Secret is deleted if its ServiceAccount no longer exists.
 */
import { type Secret, type ServiceAccount, secrets, serviceAccounts } from '@flotilla/api';
import { type ApiClient, isNotFound, keyOf, unlessNotFound } from '@flotilla/api-client';
import { type SigningKey, readSigningKey } from '@flotilla/base/token-signing';
import type { Index } from '../caches/caches.ts';
import type { ControllerDefinition } from '../framework/controller.ts';

const tokenType = 'kubernetes.io/service-account-token';
const nameAnnotation = 'kubernetes.io/service-account.name';
const uidAnnotation = 'kubernetes.io/service-account.uid';

/**
 * Returns the `namespace/name` of the ServiceAccount that a token Secret belongs to, or undefined for any other Secret.
 */
export function serviceAccountKeyOf({ type, metadata }: Secret): string | undefined {
  const account = metadata.annotations?.[nameAnnotation];
  return type === tokenType && account ? `${metadata.namespace}/${account}` : undefined;
}

const byAccount: Index<Secret> = {
  name: 'account',
  valuesOf: (secret) => {
    const key = serviceAccountKeyOf(secret);
    return key === undefined ? [] : [key];
  },
};

export const serviceAccountTokenController: ControllerDefinition = {
  name: 'serviceaccount-token-controller',
  workers: 2,
  reads: [secrets, serviceAccounts],
  register({ caches, client, settings, enqueueOn }) {
    const { rootCa = '', serviceAccountKey } = settings;
    const key = serviceAccountKey === undefined ? undefined : readSigningKey(serviceAccountKey);
    enqueueOn(secrets, (secret) => (serviceAccountKeyOf(secret) === undefined ? [] : [keyOf(secret)]));
    enqueueOn(serviceAccounts, (account) => caches.of(secrets).find(byAccount, keyOf(account)).map(keyOf));
    return async (secretKey, signal) => {
      const secret = caches.of(secrets).get(secretKey);
      const accountKey = secret && serviceAccountKeyOf(secret);
      if (!key || !secret || accountKey === undefined || secret.metadata.deletionTimestamp !== undefined) {
        return undefined;
      }
      const account = caches.of(serviceAccounts).get(accountKey) ?? (await read(client, accountKey, signal));
      const uid = secret.metadata.annotations?.[uidAnnotation] ?? '';
      try {
        if (!account || (uid !== '' && uid !== account.metadata.uid)) {
          const { name, namespace, uid: own = '' } = secret.metadata;
          await client.resource(secrets).delete({ name, namespace }, { preconditions: { uid: own } }, { signal });
          return undefined;
        }
        const filled = await withToken(secret, account, { key, rootCa });
        if (filled) await client.resource(secrets).update(filled, { signal });
      } catch (error) {
        // The Secret was deleted meanwhile.
        if (!isNotFound(error)) throw error;
      }
      return undefined;
    };
  },
};

/**
 * Reads a ServiceAccount from the API server, or returns undefined if it does not exist. The cache may not yet show an
 * account that was created just before its Secret.
 */
async function read(client: ApiClient, key: string, signal: AbortSignal): Promise<ServiceAccount | undefined> {
  const [namespace, name = ''] = key.split('/');
  return await unlessNotFound(client.resource(serviceAccounts).get({ namespace, name }, { signal }));
}

/**
 * Returns the Secret with its token, CA certificate, namespace and account uid filled in, or undefined if it already
 * has all of them.
 */
async function withToken(
  secret: Secret,
  account: ServiceAccount,
  { key, rootCa }: { readonly key: SigningKey; readonly rootCa: string },
): Promise<Secret | undefined> {
  const { namespace = '', annotations } = secret.metadata;
  const { data = {} } = secret;
  const [ca, place] = [rootCa, namespace].map((text) => Buffer.from(text).toString('base64'));
  const { uid = '' } = account.metadata;
  const isWhole = data['ca.crt'] === ca && data['namespace'] === place && (data['token'] ?? '') !== '';
  if (isWhole && annotations?.[uidAnnotation] === uid) return undefined;
  const token = data['token'] || Buffer.from(await key.sign(claimsOf(secret, account))).toString('base64');
  return {
    ...secret,
    metadata: { ...secret.metadata, annotations: { ...annotations, [uidAnnotation]: uid } },
    data: {
      ...data,
      ...(ca !== undefined && { 'ca.crt': ca }),
      ...(place !== undefined && { namespace: place }),
      token,
    },
  };
}

function claimsOf(secret: Secret, { metadata }: ServiceAccount): Readonly<Record<string, string>> {
  const { name, namespace = '', uid = '' } = metadata;
  return {
    iss: 'kubernetes/serviceaccount',
    sub: `system:serviceaccount:${namespace}:${name}`,
    'kubernetes.io/serviceaccount/namespace': namespace,
    'kubernetes.io/serviceaccount/secret.name': secret.metadata.name,
    'kubernetes.io/serviceaccount/service-account.name': name,
    'kubernetes.io/serviceaccount/service-account.uid': uid,
  };
}
