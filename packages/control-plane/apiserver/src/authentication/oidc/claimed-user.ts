/** Maps the claims of an ID token to a user. Error messages match Kubernetes. */
import type { JWTPayload } from 'jose';
import { type User, authenticatedUser } from '../../request/user.ts';
import type { PlainClaims } from './settings.ts';

/**
 * Returns the user that the claims of an ID token describe.
 * @throws Error naming the claim if a claim is missing or invalid.
 */
export function claimedUser(claims: JWTPayload, settings: PlainClaims): User {
  const name = userName(claims, settings);
  const groups = readGroupsClaim(claims, settings);
  checkClaims(claims, settings.requiredClaims);
  return authenticatedUser(name, groups);
}

/**
 * Checks the required claims of an ID token.
 * @throws Error if a required claim is missing or has a different value.
 */
export function checkClaims(claims: JWTPayload, required: PlainClaims['requiredClaims']): void {
  for (const [claim, wanted] of Object.entries(required)) {
    if (!(claim in claims)) throw new Error(`oidc: required claim ${claim} not present in ID token`);
    const value = requireString(claims[claim], `oidc: parse claim ${claim}`);
    if (value !== wanted) {
      throw new Error(`oidc: required claim ${claim} value does not match. Got = ${value}, want = ${wanted}`);
    }
  }
}

export function userName(
  claims: JWTPayload,
  { usernameClaim, usernamePrefix }: Pick<PlainClaims, 'usernameClaim' | 'usernamePrefix'>,
): string {
  const problem = `oidc: parse username claims ${JSON.stringify(usernameClaim)}`;
  if (!(usernameClaim in claims)) throw new Error(`${problem}: claim not present`);
  const name = requireString(claims[usernameClaim], problem);
  const { email_verified: isVerified = true } = claims;
  if (usernameClaim === 'email' && isVerified !== true) {
    if (isVerified === false) throw new Error('oidc: email not verified');
    throw new Error(`oidc: parse 'email_verified' claim: ${misfit(isVerified, 'bool')}`);
  }
  return usernamePrefix + name;
}

/**
 * Returns the groups from the token's groups claim, with the configured prefix. The claim may be a list of strings or a
 * single string.
 */
export function readGroupsClaim(
  claims: JWTPayload,
  { groupsClaim, groupsPrefix }: Pick<PlainClaims, 'groupsClaim' | 'groupsPrefix'>,
): readonly string[] {
  if (groupsClaim === '') return [];
  if (!(groupsClaim in claims)) {
    const elsewhere = claims['_claim_names'] as Readonly<Record<string, unknown>> | undefined;
    if (elsewhere?.[groupsClaim] === undefined) return [];
    throw new Error(`oidc: could not expand distributed claims: ${JSON.stringify(groupsClaim)} is a distributed claim`);
  }
  const value = claims[groupsClaim];
  const problem = `oidc: parse groups claim ${JSON.stringify(groupsClaim)}`;
  const groups = Array.isArray(value)
    ? value.map((one) => requireString(one, problem))
    : [requireString(value, problem)];
  return groups.map((group) => groupsPrefix + group);
}

function requireString(value: unknown, problem: string): string {
  if (typeof value === 'string') return value;
  throw new Error(`${problem}: ${misfit(value, 'string')}`);
}

function misfit(value: unknown, wanted: string): string {
  const type = Array.isArray(value) ? 'array' : typeof value === 'boolean' ? 'bool' : typeof value;
  return `json: cannot unmarshal ${type} into Go value of type ${wanted}`;
}
