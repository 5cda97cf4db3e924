/**
 * Validates the claims of a ServiceAccount token against the cluster's objects. A token is valid only while its
 * ServiceAccount and its bound object (pod, node or Secret) exist with the UIDs in its claims.
 */
import {
  type Kind,
  type KubeObject,
  type Secret,
  legacyTokenLabels,
  nodes,
  pods,
  secrets,
  serviceAccounts,
} from '@flotilla/api';
import type { KnownObjects } from '../../cache/known-objects.ts';
import type { AccountClaims, LegacyClaims, ObjectClaim } from './claims.ts';

/**
 * How long a token stays valid after the deletion timestamp of its bound object, because a terminating pod may still
 * need its token.
 */
const endingGraceMs = 60_000;

const invalidated = 'service account token has been invalidated';

export type FindObject = KnownObjects['find'];

function hasEnded({ metadata }: KubeObject, nowMs: number): boolean {
  return metadata.deletionTimestamp !== undefined && Date.parse(metadata.deletionTimestamp) < nowMs - endingGraceMs;
}

/** Returns the kinds of the objects that a token's validity depends on. */
export function decidingKinds({ pod, node, secret }: AccountClaims): readonly Kind[] {
  const bound = pod ? [pods] : node ? [nodes] : secret ? [secrets] : [];
  return [serviceAccounts, ...bound];
}

/**
 * Returns the reason why a bound token is no longer valid, in Kubernetes' wording. Returns undefined if the token is
 * valid.
 */
export function invalidClaim(claims: AccountClaims, find: FindObject, nowMs: number): string | undefined {
  const { namespace, serviceaccount, pod, node, secret } = claims;
  const { name, uid } = serviceaccount;
  const account = find({ kind: serviceAccounts, namespace, name });
  if (!account) return `serviceaccounts ${JSON.stringify(name)} not found`;
  if (account.metadata.uid !== uid) {
    return `service account UID (${account.metadata.uid}) does not match claim (${uid})`;
  }
  if (hasEnded(account, nowMs)) return `service account ${namespace}/${name} has been deleted`;

  const fallen = (kind: Kind, claim: ObjectClaim, at: string): string | undefined => {
    const object = find({ kind, namespace: at, name: claim.name });
    if (!object || hasEnded(object, nowMs)) return invalidated;
    if (object.metadata.uid === claim.uid) return undefined;
    const word = kind.kind.toLowerCase();
    return `${kind.kind} UID (${object.metadata.uid}) does not match service account ${word} ref claim (${claim.uid})`;
  };
  if (secret) return fallen(secrets, secret, namespace);
  if (pod) return fallen(pods, pod, namespace);
  return node && fallen(nodes, node, '');
}

/**
 * Returns the reason why a legacy token is no longer valid, or undefined if it is valid. The token's Secret must still
 * contain the token. `noteUse` records the token's use even if the Secret is labeled as invalid, because a token that
 * is still in use must not be cleaned up.
 */
export function fallenLegacyClaim(
  claims: LegacyClaims,
  token: string,
  { find, noteUse }: { readonly find: FindObject; readonly noteUse: (secret: Secret) => void },
): string | undefined {
  const { namespace, name, uid } = claims;
  const secret = find({ kind: secrets, namespace, name: claims.secret }) as Secret | undefined;
  if (!secret || secret.metadata.deletionTimestamp !== undefined) return 'Token has been invalidated';
  if (Buffer.from(secret.data?.['token'] ?? '', 'base64').toString() !== token) {
    return "Token does not match server's copy";
  }
  const account = find({ kind: serviceAccounts, namespace, name });
  if (!account) return `serviceaccounts ${JSON.stringify(name)} not found`;
  if (account.metadata.deletionTimestamp !== undefined) return `ServiceAccount ${namespace}/${name} has been deleted`;
  if (account.metadata.uid !== uid) {
    return `ServiceAccount UID (${account.metadata.uid}) does not match claim (${uid})`;
  }
  noteUse(secret);
  const { invalidSince } = legacyTokenLabels;
  if ((secret.metadata.labels?.[invalidSince] ?? '') === '') return undefined;
  return `the token in secret ${namespace}/${claims.secret} for service account ${namespace}/${name} has been marked invalid. Use tokens from the TokenRequest API or manually created secret-based tokens, or remove the '${invalidSince}' label from the secret to temporarily allow use of this token`;
}
