/** Defines the `--service-account-*` flags and converts them to the settings for ServiceAccount tokens. */
import { type OptionTable, type OptionValues, durationMs, durationProblem } from '@flotilla/base';
import type { FlagFiles } from '../../config/files.ts';
import type { ServiceAccountSettings } from './settings.ts';

export const serviceAccountOptionTable = {
  'service-account-issuer': {
    kind: 'list',
    default: [],
    addsToPlan: true,
    placeholder: 'URL,…',
    help: 'Issuer of ServiceAccount tokens; if repeated, the first issues tokens and all are accepted',
  },
  'service-account-signing-key-file': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'Private key that signs ServiceAccount tokens',
  },
  'service-account-key-file': {
    kind: 'list',
    default: [],
    addsToPlan: true,
    placeholder: 'FILE,…',
    help: 'Public or private keys that verify ServiceAccount tokens. Default: the signing key',
  },
  'service-account-jwks-uri': {
    kind: 'string',
    placeholder: 'URL',
    help: 'JWKS URL to publish in the discovery document. Default: this server',
  },
  'service-account-max-token-expiration': {
    kind: 'string',
    placeholder: 'DURATION',
    check: durationProblem,
    help: 'Maximum lifetime of a ServiceAccount token',
  },
  'service-account-extend-token-expiration': {
    kind: 'boolean',
    default: true,
    help: 'Extend projected tokens to one year, for programs that never reload them',
  },
} as const satisfies OptionTable;

type Flags = OptionValues<typeof serviceAccountOptionTable>;

/**
 * Builds the ServiceAccount token settings from the flags. Returns undefined if no issuer is set, which disables
 * ServiceAccount tokens.
 */
export function serviceAccountSettings(flags: Flags, files: FlagFiles): ServiceAccountSettings | undefined {
  const [issuer, ...earlier] = flags['service-account-issuer'];
  const signingKey = files.read('service-account-signing-key-file', flags['service-account-signing-key-file']);
  if ((issuer === undefined) !== (signingKey === undefined)) {
    files.problems.push('--service-account-issuer and --service-account-signing-key-file must be specified together');
  }
  if (issuer === undefined || signingKey === undefined) return undefined;
  const keyFiles = flags['service-account-key-file'].map((path) => files.read('service-account-key-file', path));
  const keys = keyFiles.filter((key) => key !== undefined);
  const longest = flags['service-account-max-token-expiration'];
  return {
    issuers: [issuer, ...earlier],
    signingKey,
    keys: keys.length > 0 ? keys : [signingKey],
    jwksUri: flags['service-account-jwks-uri'],
    ...(longest !== undefined && { maxExpirationSeconds: Math.floor((durationMs(longest) ?? 0) / 1_000) }),
    extendExpiration: flags['service-account-extend-token-expiration'],
  };
}
