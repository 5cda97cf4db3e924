/** Settings for ServiceAccount tokens. */
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { type SigningKey, type VerifyingKey, readSigningKey, readVerifyingKeys } from '@flotilla/base/token-signing';

export interface ServiceAccountSettings {
  /** The issuer of new tokens, then other issuers whose tokens are still accepted. */
  readonly issuers: readonly [string, ...string[]];
  /** PEM; each may hold several keys, public or private. */
  readonly keys: readonly string[];
  /** A private key as PEM. */
  readonly signingKey: string;
  /** The public JWKS URL. Default: this server's. */
  readonly jwksUri?: string | undefined;
  /** Maximum token lifetime. Default: no limit. */
  readonly maxExpirationSeconds?: number | undefined;
  /**
   * Whether projected tokens are valid for a year, so that programs that never reload them keep working. Default: true.
   */
  readonly extendExpiration?: boolean;
}

export interface AccountKeys {
  readonly signing: SigningKey;
  readonly verifying: readonly VerifyingKey[];
}

/** @throws OperatingError `INVALID_OPTIONS` */
export function readAccountKeys({ keys, signingKey }: ServiceAccountSettings): AccountKeys {
  const read = <T>(flag: string, use: () => T): T => {
    try {
      return use();
    } catch (error) {
      throw new OperatingError('INVALID_OPTIONS', `--${flag}: ${errorMessageOf(error)}`, { cause: error });
    }
  };
  const signing = read('service-account-signing-key-file', () => readSigningKey(signingKey));
  const verifying = read('service-account-key-file', () => keys.flatMap(readVerifyingKeys));
  return { signing, verifying };
}
