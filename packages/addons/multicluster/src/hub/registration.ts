/**
 * This file handles a child cluster's registration, the only API call that an invitation token permits. The hub creates
 * the ClusterRegistrationRequest on the child's behalf, and responds with the child's credential. Repeating the call
 * requires the secret from the first call, so nobody else who has the same invitation can obtain that credential.
 */
import { createHash } from 'node:crypto';
import { badRequest, deepEqual, forbidden, secrets } from '@flotilla/api';
import { type ApiClient, unlessAlreadyExists, unlessNotFound } from '@flotilla/api-client';
import { OperatingError, isRecord, poll, shellWord, systemClock } from '@flotilla/base';
import { type ClusterRegistrationRequest, registrationRequests } from '../clusters/kinds.ts';
import { childrenNamespace, requestName, secretHashAnnotation } from '../clusters/names.ts';

/**
 * Registers a child cluster, waits for approval, and returns the child's dedicated namespace and token.
 * @throws ApiError BadRequest if the body lacks `spec` or `secret`, Invalid if the spec is invalid, or Forbidden if the
 *   registration is denied
 */
export async function registerChildCluster(
  client: ApiClient,
  body: unknown,
  signal: AbortSignal,
): Promise<{ readonly namespace: string; readonly token: string }> {
  if (!isRecord(body) || !isRecord(body['spec']) || typeof body['secret'] !== 'string')
    throw badRequest('a registration needs `spec` and `secret`');
  // The cast is safe because the API server validates the spec when the request is created.
  const spec = { syncMode: 'Pull', ...body['spec'] } as ClusterRegistrationRequest['spec'];
  const hash = createHash('sha256').update(body['secret']).digest('hex');
  const metadata = { name: requestName(spec.clusterId), annotations: { [secretHashAnnotation]: hash } };
  const denied = (reason: string) => forbidden({ group: '', resource: 'joining as' }, spec.clusterName, reason);
  const requests = client.resource(registrationRequests);
  const { apiVersion, kind } = registrationRequests;
  await unlessAlreadyExists(requests.create({ apiVersion, kind, metadata, spec }, { fieldValidation: 'Strict' }));

  const credential = async () => {
    const request = await requests.get(metadata);
    if (request.metadata.annotations?.[secretHashAnnotation] !== hash) throw denied('another child has this ID');
    const { result, errorMessage = '', dedicatedNamespace: namespace } = request.status ?? {};
    if (result === 'Denied') {
      await unlessNotFound(requests.delete(metadata, { preconditions: { uid: request.metadata.uid } }));
      throw denied(errorMessage);
    }
    if (!deepEqual(request.spec, spec)) {
      const remove = `flotilla clusters remove ${shellWord(request.spec.clusterName)}`;
      throw denied(`an interrupted join had other flags: repeat those, or run \`${remove}\` in the parent`);
    }
    if (namespace === undefined) return undefined;
    const token = (await client.resource(secrets).get({ namespace: childrenNamespace, name: namespace })).data?.[
      'token'
    ];
    return token === undefined ? undefined : { namespace, token: Buffer.from(token, 'base64').toString() };
  };
  const interval = { initialMs: 20, maxMs: 500 };
  const issued = await poll(credential, { clock: systemClock, signal, interval, timeoutMs: 120_000 });
  if (issued) return issued;
  throw new OperatingError('TIMEOUT', "timed out waiting for the parent's controllers");
}
