/**
 * The one call that an invitation allows. The hub writes the ClusterRegistrationRequest for the child, and answers with its credential.
 * Only a caller that knows the first call's secret can repeat it, so nobody else with the same invitation gets that credential.
 */
import { createHash } from 'node:crypto';
import { badRequest, deepEqual, forbidden, secrets } from '@flotilla/api';
import { type ApiClient, isAlreadyExists, unlessNotFound } from '@flotilla/api-client';
import { isRecord } from '@flotilla/base';
import { type ClusterRegistrationRequest, registrationRequests } from '../clusters/kinds.ts';
import { childrenNamespace, requestName, secretHashAnnotation } from '../clusters/names.ts';
import { pollUntil } from '../clusters/poll.ts';

/** @throws ApiError BadRequest, Invalid, Forbidden */
export async function registerChildCluster(
  client: ApiClient,
  body: unknown,
  signal: AbortSignal,
): Promise<{ readonly namespace: string; readonly token: string }> {
  if (!isRecord(body) || !isRecord(body['spec']) || typeof body['secret'] !== 'string')
    throw badRequest('a registration needs `spec` and `secret`');
  // The API server validates it.
  const spec = { syncMode: 'Pull', ...body['spec'] } as ClusterRegistrationRequest['spec'];
  const hash = createHash('sha256').update(body['secret']).digest('hex');
  const metadata = { name: requestName(spec.clusterId), annotations: { [secretHashAnnotation]: hash } };
  const denied = (reason: string) => forbidden({ group: '', resource: 'joining as' }, spec.clusterName, reason);
  const requests = client.resource(registrationRequests);
  const { apiVersion, kind } = registrationRequests;
  await requests.create({ apiVersion, kind, metadata, spec }, { fieldValidation: 'Strict' }).catch((error: unknown) => {
    if (!isAlreadyExists(error)) throw error;
  });

  const credential = async () => {
    const request = await requests.get(metadata);
    if (request.metadata.annotations?.[secretHashAnnotation] !== hash) throw denied('another child has this ID');
    const { result, errorMessage = '', dedicatedNamespace: namespace } = request.status ?? {};
    if (result === 'Denied') {
      await unlessNotFound(requests.delete(metadata, { preconditions: { uid: request.metadata.uid } }));
      throw denied(errorMessage);
    }
    if (!deepEqual(request.spec, spec)) {
      const remove = `flotilla clusters remove ${request.spec.clusterName}`;
      throw denied(`an interrupted join had other flags: repeat those, or run \`${remove}\` in the parent`);
    }
    if (namespace === undefined) return undefined;
    const token = (await client.resource(secrets).get({ namespace: childrenNamespace, name: namespace })).data?.[
      'token'
    ];
    return token === undefined ? undefined : { namespace, token: Buffer.from(token, 'base64').toString() };
  };
  return await pollUntil("the parent's controllers", credential, { signal });
}
