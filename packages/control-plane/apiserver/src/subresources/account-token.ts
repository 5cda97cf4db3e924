/**
 * Handles the `serviceaccounts/token` subresource, which issues a ServiceAccount token. The token may be bound to an
 * object, and is then valid only while that object exists.
 */
import type { Clock, Randomness } from '@flotilla/base';
import {
  type FieldError,
  type KubeObject,
  type Pod,
  type Target,
  type authenticationV1,
  badRequest,
  bodyType,
  conflict,
  decodeBody,
  invalidField,
  invalidObject,
  isReason,
  newUid,
  nodes,
  pods,
  secrets,
  timestamp,
  tokenRequestModel,
} from '@flotilla/api';
import { type AccountClaims, toObjectClaim } from '../authentication/service-accounts/claims.ts';
import { issueToken } from '../authentication/service-accounts/issue-token.ts';
import type { AccountKeys, ServiceAccountSettings } from '../authentication/service-accounts/settings.ts';
import type { Registry } from '../registry/registry.ts';
import type { RequestContext, WriteContext } from '../registry/request.ts';
import type { SubresourceHandler } from './dispatch.ts';

export interface AccountTokenOptions {
  readonly registry: Registry;
  readonly settings: ServiceAccountSettings;
  readonly keys: AccountKeys;
  /** The audiences of this API server. */
  readonly audiences: readonly string[];
  readonly clock: Clock;
  readonly randomness: Randomness;
}

type TokenRequest = authenticationV1.TokenRequest;
type Request = TokenRequest & { readonly spec: { readonly expirationSeconds: number } };
type BoundObject = NonNullable<TokenRequest['spec']['boundObjectRef']>;

const requestType = bodyType('authentication.k8s.io/v1', 'TokenRequest', tokenRequestModel);
const requestKind = { group: 'authentication.k8s.io', kind: 'TokenRequest' } as const;
const defaultSeconds = 3_600;
/** The token lifetime that kubelets request for the tokens that are mounted into pods. */
const mountedSeconds = 3_607;

export function accountTokenHandler(options: AccountTokenOptions): SubresourceHandler {
  const { registry, settings, keys, clock, randomness } = options;
  return {
    async create(target, body, context) {
      const { object: sent, strictProblems } = decodeBody<TokenRequest>(requestType, body, context.fieldValidation);
      for (const problem of strictProblems) context.warn(problem);
      checkPlace(sent, target);
      const account = await registry.get(target, '', '', context);
      const nowMs = clock.wallMs();
      const order = { operation: 'CREATE', target, subresource: 'token', object: sent, bodyType: requestType } as const;
      const request = await registry.admit(order, context, (object) =>
        completed(object as TokenRequest, { account, audiences: options.audiences, nowMs }),
      );
      const bound = await boundObject(registry, target, request.spec.boundObjectRef, context);
      const { audiences } = request.spec;
      const lifeSeconds = shortened(request.spec.expirationSeconds, settings.maxExpirationSeconds, context);
      const isForServer = audiences.every((audience) => options.audiences.includes(audience));
      const isExtended =
        settings.extendExpiration !== false && bound.pod !== undefined && lifeSeconds === mountedSeconds && isForServer;
      const id = newUid(randomness);
      const told = { account, audiences, bound, lifeSeconds, isExtended, id, nowMs };
      const token = await issueToken(keys.signing, settings.issuers[0], told);
      return {
        ...request,
        spec: { ...request.spec, expirationSeconds: lifeSeconds },
        status: { token, expirationTimestamp: timestamp(nowMs + lifeSeconds * 1_000) },
      };
    },
  };
}

/**
 * Rejects a TokenRequest whose name or namespace differs from the ServiceAccount in the path. The body may omit both.
 */
function checkPlace({ metadata }: TokenRequest, { name, namespace }: Target): void {
  const differs = (field: 'name' | 'namespace', value: string): readonly FieldError[] => {
    const sent = metadata[field] ?? '';
    const detail = `must match the service account ${field} if specified`;
    return sent === '' || sent === value ? [] : [invalidField(`metadata.${field}`, sent, detail)];
  };
  const [error] = [...differs('name', name), ...differs('namespace', namespace)];
  if (error) throw invalidObject(requestKind, name, [error]);
}

interface Completion {
  readonly account: KubeObject;
  readonly audiences: readonly string[];
  readonly nowMs: number;
}

/**
 * Validates a TokenRequest and fills in its metadata and defaults.
 * @throws ApiError Conflict if its UID is not the ServiceAccount's UID, or Invalid if the requested lifetime is too
 *   short or too long.
 */
function completed({ metadata, spec, ...request }: TokenRequest, { account, audiences, nowMs }: Completion): Request {
  const { name, namespace, uid = '' } = account.metadata;
  if ((metadata.uid ?? uid) !== uid && metadata.uid !== '') {
    const detail = `the UID in the token request (${metadata.uid}) does not match the UID of the service account (${uid})`;
    throw conflict({ group: requestKind.group, resource: requestKind.kind }, name, detail);
  }
  const { expirationSeconds = defaultSeconds } = spec;
  const errors = lifeErrors(expirationSeconds);
  if (errors.length > 0) throw invalidObject(requestKind, '', errors);
  return {
    ...request,
    metadata: { ...metadata, name, namespace, uid, creationTimestamp: timestamp(nowMs) },
    spec: { ...spec, audiences: spec.audiences.length > 0 ? spec.audiences : audiences, expirationSeconds },
    status: undefined,
  };
}

function lifeErrors(seconds: number): readonly FieldError[] {
  const wrong = (detail: string): readonly FieldError[] => [invalidField('spec.expirationSeconds', seconds, detail)];
  if (seconds < 600) return wrong('may not specify a duration less than 10 minutes');
  return seconds > 2 ** 32 ? wrong('may not specify a duration larger than 2^32 seconds') : [];
}

function shortened(seconds: number, maxSeconds = Infinity, { warn }: WriteContext): number {
  if (seconds <= maxSeconds) return seconds;
  warn(`requested expiration of ${seconds} seconds shortened to ${maxSeconds} seconds`);
  return maxSeconds;
}

/**
 * Looks up the object that a token is to be bound to, and returns the token claims for it.
 * @throws ApiError if the object does not exist, has a different UID, or cannot be bound to the token.
 */
async function boundObject(
  registry: Registry,
  { namespace, name: account }: Target,
  reference: BoundObject | undefined,
  context: RequestContext,
): Promise<Pick<AccountClaims, 'pod' | 'node' | 'secret'>> {
  if (!reference) return {};
  const { apiVersion = '', kind = '', name = '', uid = '' } = reference;
  const read = async (target: Target): Promise<KubeObject> => {
    const object = await registry.get(target, '', '', context);
    if (uid === '' || object.metadata.uid === uid) return object;
    const detail = `the UID in the bound object reference (${uid}) does not match the UID in record. The object might have been deleted and then recreated`;
    throw conflict({ group: '', resource: kind }, name, detail);
  };
  switch (`${apiVersion} ${kind}`) {
    case 'v1 Pod': {
      const pod = (await read({ kind: pods, namespace, name })) as Pod;
      if (pod.spec.serviceAccountName !== account) {
        const text = `cannot bind token for serviceaccount ${JSON.stringify(account)} to pod running with different serviceaccount name.`;
        throw badRequest(text);
      }
      return { pod: toObjectClaim(pod), ...(await nodeOf(registry, pod, context)) };
    }
    case 'v1 Node':
      return { node: toObjectClaim(await read({ kind: nodes, namespace: '', name })) };
    case 'v1 Secret':
      return { secret: toObjectClaim(await read({ kind: secrets, namespace, name })) };
    default: {
      const [group = '', version = ''] = apiVersion.includes('/') ? apiVersion.split('/') : ['', apiVersion];
      throw badRequest(`cannot bind token to object of type ${group}/${version}, Kind=${kind}`);
    }
  }
}

/**
 * Returns the `node` claim, which records the node that a token's pod runs on. If the Node no longer exists, the claim
 * has an empty UID.
 */
async function nodeOf(
  registry: Registry,
  { spec }: Pod,
  context: RequestContext,
): Promise<Pick<AccountClaims, 'node'>> {
  const { nodeName: name = '' } = spec;
  if (name === '') return {};
  try {
    return { node: toObjectClaim(await registry.get({ kind: nodes, namespace: '', name }, '', '', context)) };
  } catch (error) {
    if (!isReason(error, 'NotFound')) throw error;
    return { node: { name, uid: '' } };
  }
}
