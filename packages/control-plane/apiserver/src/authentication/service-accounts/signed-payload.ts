/** Verifies a token's signature. The claims are cached, so that a client's next request skips the verification. */
import { createHash } from 'node:crypto';
import { type Clock, createBoundedMap, errorMessageOf } from '@flotilla/base';
import type { VerifyingKey } from '@flotilla/base/token-signing';
import { type JWTPayload, decodeProtectedHeader, errors, jwtVerify } from 'jose';

/** Allowed clock skew, in seconds. */
const leewaySeconds = 60;
const rememberedMax = 10_000;

export interface SignedPayloads {
  /** Returns the cached claims of a token. Returns undefined if the token has not been verified yet, or has expired. */
  known(token: string): JWTPayload | undefined;
  /**
   * Verifies a token's signature and validity period, caches its claims and returns them.
   * @throws Error with the reason if the token is invalid.
   */
  verify(token: string): Promise<JWTPayload>;
}

export function signedPayloads(keys: readonly VerifyingKey[], clock: Clock): SignedPayloads {
  const remembered = createBoundedMap<string, JWTPayload>(rememberedMax);
  const isOver = ({ exp }: JWTPayload): boolean => exp !== undefined && clock.wallMs() >= (exp + leewaySeconds) * 1_000;

  return {
    known(token) {
      const payload = remembered.get(digest(token));
      return payload && !isOver(payload) ? payload : undefined;
    },
    async verify(token) {
      const { kid } = decodeProtectedHeader(token);
      const candidates = keys.filter(({ id }) => kid === undefined || id === kid);
      let problem = 'invalid signature, no keys found';
      for (const { key, algorithm } of candidates) {
        try {
          const options = {
            algorithms: [algorithm],
            currentDate: new Date(clock.wallMs()),
            clockTolerance: leewaySeconds,
          };
          const { payload } = await jwtVerify(token, key, options);
          remembered.set(digest(token), payload);
          return payload;
        } catch (error) {
          problem = problemOf(error);
        }
      }
      throw new Error(problem);
    },
  };
}

function problemOf(error: unknown): string {
  if (error instanceof errors.JWTExpired) return 'service account token has expired';
  if (error instanceof errors.JWTClaimValidationFailed && error.claim === 'nbf') {
    return 'service account token is not valid yet';
  }
  if (error instanceof errors.JWSSignatureVerificationFailed) {
    return 'go-jose/go-jose: error in cryptographic primitive';
  }
  return errorMessageOf(error);
}

function digest(token: string): string {
  return createHash('sha256').update(token).digest('base64');
}
