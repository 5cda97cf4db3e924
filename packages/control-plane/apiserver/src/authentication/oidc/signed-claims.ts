/**
 * Parses a JWT of an OIDC provider, and checks its signature and its registered claims, by the rules of kube-apiserver's
 * libraries. They accept tokens that `jose` refuses, such as one whose `exp` is a string, and refuse some that it accepts.
 */
import { type JsonWebKey, type KeyObject, constants, createPublicKey, verify } from 'node:crypto';
import { isRecord } from '@flotilla/base';
import { quotedList } from '../../authorization/rules.ts';

export type Claims = Readonly<Record<string, unknown>>;

export interface SignedClaims {
  readonly header: Claims;
  readonly claims: Claims;
  readonly signed: Buffer;
  readonly signature: Buffer;
}

export interface ProviderKey {
  readonly id: unknown;
  readonly key: KeyObject;
}

/** Allowed clock skew for a token that is not valid yet. */
const leewaySeconds = 60;
const rsaMinBits = 1024;
const curves: Readonly<Record<string, string>> = { 256: 'prime256v1', 384: 'secp384r1', 512: 'secp521r1' };

/** Returns undefined if the token is no JWT. */
export function parseSignedClaims(token: string): SignedClaims | undefined {
  const [, first, second = '', third = ''] = /^([\w-]+)\.([\w-]+)\.([\w-]*)$/u.exec(token) ?? [];
  if (first === undefined) return undefined;
  const parts = [first, second].map((part) => Buffer.from(part, 'base64url'));
  const [header, claims] = parts.map(parseObject);
  const signed = Buffer.from(parts.map((part) => part.toString('base64url')).join('.'));
  return header && claims && { header, claims, signed, signature: Buffer.from(third, 'base64url') };
}

function parseObject(bytes: Buffer): Claims | undefined {
  try {
    // Go reads every number of a claim as a float, so rounding is right here.
    const value: unknown = JSON.parse(bytes.toString());
    return isRecord(value) ? value : undefined;
  } catch {
    return undefined;
  }
}

/** Returns the public keys of a JWK Set. Like Kubernetes, it ignores their `use` and `alg`. */
export function readKeySet(document: unknown): readonly ProviderKey[] {
  const keys: unknown = isRecord(document) ? document['keys'] : undefined;
  if (!Array.isArray(keys)) throw new Error('oidc: failed to decode keys: the document has no list of keys');
  return keys
    .filter(isRecord)
    .filter(({ kty }) => kty === 'RSA' || kty === 'EC')
    .map((jwk) => ({ id: jwk['kid'], key: createPublicKey({ key: jwk as JsonWebKey, format: 'jwk' }) }));
}

/** @param token a token whose algorithm is one of `signingAlgorithms` */
export function isSignedBy({ header, signed, signature }: SignedClaims, keys: readonly ProviderKey[]): boolean {
  const { alg, kid, crit } = header;
  if (Array.isArray(crit) ? crit.length > 0 : (crit ?? undefined) !== undefined) return false;
  const [family, bits] = [String(alg).slice(0, 2), String(alg).slice(2)];
  const padding = family === 'PS' ? constants.RSA_PKCS1_PSS_PADDING : constants.RSA_PKCS1_PADDING;
  return keys.some(({ id, key }) => {
    const { modulusLength = 0, namedCurve } = key.asymmetricKeyDetails ?? {};
    const fits = family === 'ES' ? namedCurve === curves[bits] : modulusLength >= rsaMinBits;
    if (!fits || ((kid ?? '') !== '' && kid !== id)) return false;
    return verify(`sha${bits}`, signed, { key, padding, dsaEncoding: 'ieee-p1363' }, signature);
  });
}

/** Returns the values of a registered claim, whose name Go matches in any case. The last one counts. */
function valuesOf(claims: Claims, name: string): readonly unknown[] {
  return Object.entries(claims).flatMap(([key, value]) => (key.toLowerCase() === name ? [value] : []));
}

export function issuerOf({ claims }: SignedClaims): string | undefined {
  return valuesOf(claims, 'iss').findLast((value) => typeof value === 'string');
}

const jsonNumber = /^-?(?:0|[1-9]\d*)(?:\.\d+)?(?:e[-+]?\d+)?$/iu;
const isText = (value: unknown): boolean => value === null || typeof value === 'string';
const isTime = (value: unknown): boolean =>
  (typeof value === 'number' || (typeof value === 'string' && jsonNumber.test(value))) &&
  Number.isFinite(Number(value));
const isMapOf = (isEntry: (value: unknown) => boolean) => (value: unknown) =>
  value === null || (isRecord(value) && Object.values(value).every(isEntry));

const claimTypes: Readonly<Record<string, (value: unknown) => boolean>> = {
  iss: isText,
  sub: isText,
  nonce: isText,
  at_hash: isText,
  aud: (value) => (Array.isArray(value) ? value.every(isText) : isText(value)),
  exp: isTime,
  iat: isTime,
  nbf: (value) => value === null || isTime(value),
  _claim_names: isMapOf(isText),
  _claim_sources: isMapOf(
    (source) =>
      source === null ||
      (isRecord(source) && isText(source['endpoint'] ?? null) && isText(source['access_token'] ?? null)),
  ),
};

export interface Expectations {
  readonly audiences: readonly string[];
  readonly algorithms: readonly string[];
  readonly nowMs: number;
}

/** Returns why a token can't be accepted, in Kubernetes' words. Neither its issuer nor its signature is checked. */
export function findProblem({ header, claims }: SignedClaims, expected: Expectations): string | undefined {
  const { audiences, algorithms, nowMs } = expected;
  const { alg } = header;
  if (typeof alg !== 'string' || !algorithms.includes(alg))
    return `id token signed with unsupported algorithm, expected ${quotedList(algorithms)} got ${JSON.stringify(alg ?? '')}`;
  const [mistyped] = Object.entries(claimTypes).find(([name, isValid]) => !valuesOf(claims, name).every(isValid)) ?? [];
  if (mistyped !== undefined) return `failed to unmarshal claims: ${mistyped} has the wrong type`;
  const [aud, exp, nbf, names, sources] = ['aud', 'exp', 'nbf', '_claim_names', '_claim_sources'].map((name) =>
    valuesOf(claims, name).at(-1),
  );
  const hasSource = (name: unknown): boolean =>
    name !== '' && isRecord(sources) && Object.hasOwn(sources, String(name));
  if (!Object.values(names ?? {}).every(hasSource)) return 'source does not exist';
  const shown = [aud ?? []].flat().filter((one) => typeof one === 'string');
  if (!audiences.some((audience) => shown.includes(audience))) {
    const wanted = audiences.length === 1 ? JSON.stringify(audiences[0]) : `in ${quotedList(audiences)}`;
    return `expected audience ${wanted} got ${quotedList(shown)}`;
  }
  const [expiresMs, beginsMs] = [toMs(exp), toMs(nbf)];
  if (expiresMs < nowMs) return `token is expired (Token Expiry: ${formatTime(expiresMs)})`;
  if (beginsMs <= nowMs + leewaySeconds * 1_000) return undefined;
  return `current time ${formatTime(nowMs)} before the nbf (not before) time: ${formatTime(beginsMs)}`;
}

/** A time beyond an int64 overflows in Go, and is then in the past. */
function toMs(seconds: unknown): number {
  const whole = Math.trunc(Number(seconds ?? 0));
  return whole >= 2 ** 63 ? 0 : whole * 1_000;
}

function formatTime(ms: number): string {
  const date = new Date(ms);
  return Number.isNaN(date.getTime())
    ? `${ms / 1_000}`
    : `${date.toISOString().replace('T', ' ').slice(0, 19)} +0000 UTC`;
}
