/**
 * Defines the store keys that leader elections use. The first four types of key are attached to the candidate's lease,
 * so they are deleted with it. The last type persists, so that the next winner can find out who was the previous
 * leader. `limits.ts` limits the number of all these keys.
 *
 * | key                                              | value    | meaning                             |
 * | ------------------------------------------------ | -------- | ----------------------------------- |
 * | `/flotilla/leases/<lease>`                       | identity | the owner of the lease              |
 * | `/flotilla/grants/<identity>/<lease>`            | empty    | the leases of an identity           |
 * | `/flotilla/elections/<name>/<lease>`             | proposal | a candidate; the oldest one leads   |
 * | `/flotilla/campaigns/<identity>/<name>/<lease>`  | empty    | the elections an identity is in     |
 * | `/flotilla/leaders/<name>`                       | revision | the last winner's create revision   |
 */
import { RpcError, StatusCode } from '@flotilla/wire';

export const electionsPrefix = '/flotilla/elections/';
export const lastWinnersPrefix = '/flotilla/leaders/';
export const disconnectedPrefix = '/flotilla/disconnected/';

const namePattern = /^[A-Za-z0-9]([A-Za-z0-9._-]{0,251}[A-Za-z0-9])?$/;

/** Formats a lease id in unsigned hexadecimal, as in etcd's election keys. */
export function leaseHex(lease: bigint): string {
  return BigInt.asUintN(64, lease).toString(16);
}

/**
 * Decodes and validates an election name.
 * @throws RpcError INVALID_ARGUMENT if the name is invalid, for example if a slash would let it address keys outside
 *   its own prefix.
 */
export function electionName(bytes: Uint8Array): string {
  const name = Buffer.from(bytes).toString();
  if (namePattern.test(name)) return name;
  throw new RpcError(
    StatusCode.INVALID_ARGUMENT,
    `flotilla: an election's name consists of letters, digits, '-', '_' and '.', not ${JSON.stringify(name)}`,
  );
}

export function electionPrefix(name: string): string {
  return `${electionsPrefix}${name}/`;
}

export function candidateKey(name: string, lease: bigint): string {
  return electionPrefix(name) + leaseHex(lease);
}

export function lastWinnerKey(name: string): string {
  return lastWinnersPrefix + name;
}

/**
 * Returns the key of the marker that exists while a lease's keep-alive stream is broken. The key is attached to the
 * lease (see election-monitor.ts).
 */
export function disconnectedKey(lease: bigint): string {
  return disconnectedPrefix + leaseHex(lease);
}

export function leaseOwnerKey(lease: string): string {
  return `/flotilla/leases/${lease}`;
}

export function grantsPrefix(identity: string): string {
  return `/flotilla/grants/${encodeURIComponent(identity)}/`;
}

/** Returns the key prefix of an identity's candidacies. The identity is URL-encoded because it may contain a slash. */
export function campaignsPrefix(identity: string): string {
  return `/flotilla/campaigns/${encodeURIComponent(identity)}/`;
}

export function campaignKey(identity: string, name: string, lease: bigint): string {
  return `${campaignsPrefix(identity)}${name}/${leaseHex(lease)}`;
}

/** Splits a candidate key into the election name and the lease id. Returns undefined for any other key. */
export function parseCandidateKey(key: string): { readonly name: string; readonly lease: string } | undefined {
  const match = /^\/flotilla\/elections\/([^/]+)\/([0-9a-f]+)$/.exec(key);
  return match?.[1] === undefined || match[2] === undefined ? undefined : { name: match[1], lease: match[2] };
}
