/** Settings for ServiceAccount tokens. */
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { type SigningKey, type VerifyingKey, readSigningKey, readVerifyingKeys } from '@flotilla/base/token-signing';

export interface ServiceAccountSettings {
  /** The accepted issuers. The first is used for new tokens, and tokens from the other issuers are still accepted. */
  readonly issuers: readonly [string, ...string[]];
  /** The keys that verify tokens, in PEM format. Each entry may contain several public or private keys. */
  readonly keys: readonly string[];
  /** The private key that signs new tokens, in PEM format. */
  readonly signingKey: string;
  /** The JWKS URL to publish in the discovery document. Default: the JWKS endpoint of this API server. */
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

/**
 * Parses the signing key and the verification keys from the settings.
 * @throws OperatingError `INVALID_OPTIONS` if a key cannot be parsed.
 */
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
