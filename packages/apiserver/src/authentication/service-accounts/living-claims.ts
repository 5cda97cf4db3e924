/**
 * A token is valid only while its account exists, and the pod, node or Secret that it is bound to: each must have the
 * uid that the token names.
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

/** Milliseconds after its deletion time in which an object still counts as existing: a pod that ends may need its token to do so. */
const endingGraceMs = 60_000;

const invalidated = 'service account token has been invalidated';

export type FindObject = KnownObjects['find'];

function hasEnded({ metadata }: KubeObject, nowMs: number): boolean {
  return metadata.deletionTimestamp !== undefined && Date.parse(metadata.deletionTimestamp) < nowMs - endingGraceMs;
}

/** The kinds of objects that decide on a token. */
export function decidingKinds({ pod, node, secret }: AccountClaims): readonly Kind[] {
  const bound = pod ? [pods] : node ? [nodes] : secret ? [secrets] : [];
  return [serviceAccounts, ...bound];
}

/** Why the token is no longer valid, in Kubernetes' words; undefined for a valid one. */
export function fallenClaim(claims: AccountClaims, find: FindObject, nowMs: number): string | undefined {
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
 * As `fallenClaim`, for a token that is stored in a Secret: the Secret must still have this token. `noteUse` gets the Secret of a genuine
 * token, also of one that is marked invalid: somebody still needs that token, so it must not be deleted.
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
