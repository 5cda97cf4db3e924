/**
 * The keys of elections in the store. The first four kinds of key are attached to the lease, so they vanish together with
 * it. The last one stays, so that the next winner learns who led before it. `limits.ts` bounds them all.
 *
 * | key                                              | value    | says                                |
 * | ------------------------------------------------ | -------- | ----------------------------------- |
 * | `/flotilla/leases/<lease>`                       | identity | who granted the lease               |
 * | `/flotilla/grants/<identity>/<lease>`            | empty    | which leases an identity has        |
 * | `/flotilla/elections/<name>/<lease>`             | proposal | a candidate; the oldest one leads   |
 * | `/flotilla/campaigns/<identity>/<name>/<lease>`  | empty    | which elections an identity is in   |
 * | `/flotilla/leaders/<name>`                       | revision | the last winner's create revision   |
 */
import { RpcError, StatusCode } from '@flotilla/wire';

export const electionsPrefix = '/flotilla/elections/';
export const lastWinnersPrefix = '/flotilla/leaders/';
export const disconnectedPrefix = '/flotilla/disconnected/';

const namePattern = /^[A-Za-z0-9]([A-Za-z0-9._-]{0,251}[A-Za-z0-9])?$/;

/** A lease id as etcd's election keys write it. */
export function leaseHex(lease: bigint): string {
  return BigInt.asUintN(64, lease).toString(16);
}

/** @throws RpcError INVALID_ARGUMENT for a name that could reach beyond its own directory. */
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

/** Exists, attached to the lease, while the lease's keep-alive stream is broken (see election-monitor.ts). */
export function disconnectedKey(lease: bigint): string {
  return disconnectedPrefix + leaseHex(lease);
}

export function leaseOwnerKey(lease: string): string {
  return `/flotilla/leases/${lease}`;
}

export function grantsPrefix(identity: string): string {
  return `/flotilla/grants/${encodeURIComponent(identity)}/`;
}

/** Identities are free text: the separator must not appear in them. */
export function campaignsPrefix(identity: string): string {
  return `/flotilla/campaigns/${encodeURIComponent(identity)}/`;
}

export function campaignKey(identity: string, name: string, lease: bigint): string {
  return `${campaignsPrefix(identity)}${name}/${leaseHex(lease)}`;
}

/** The parts of a candidate's key, or undefined for any other key. */
export function parseCandidateKey(key: string): { readonly name: string; readonly lease: string } | undefined {
  const match = /^\/flotilla\/elections\/([^/]+)\/([0-9a-f]+)$/.exec(key);
  return match?.[1] === undefined || match[2] === undefined ? undefined : { name: match[1], lease: match[2] };
}
