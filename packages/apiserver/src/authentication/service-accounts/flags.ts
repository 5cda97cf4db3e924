/** The flags of service accounts' tokens. */
import { type OptionTable, type OptionValues, durationMs, durationProblem } from '@flotilla/base';
import type { FlagFiles } from '../../config/files.ts';
import type { ServiceAccountSettings } from './settings.ts';

export const serviceAccountOptionTable = {
  'service-account-issuer': {
    kind: 'list',
    default: [],
    uses: 'all',
    placeholder: 'URL,…',
    help: 'The issuer of service account tokens; of several, the first one issues, and tokens of the others are still accepted',
  },
  'service-account-signing-key-file': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'The private key that signs them',
  },
  'service-account-key-file': {
    kind: 'list',
    default: [],
    uses: 'all',
    placeholder: 'FILE,…',
    help: 'The keys that they are verified with, public or private; the signing key unless given',
  },
  'service-account-jwks-uri': {
    kind: 'string',
    placeholder: 'URL',
    help: 'Where others find the public keys; this server unless given',
  },
  'service-account-max-token-expiration': {
    kind: 'string',
    placeholder: 'DURATION',
    check: durationProblem,
    help: 'How long a token may live, at most',
  },
  'service-account-extend-token-expiration': {
    kind: 'boolean',
    default: true,
    help: 'Whether the tokens that are mounted into pods are taken for a year, for programs that never read them again',
  },
} as const satisfies OptionTable;

type Flags = OptionValues<typeof serviceAccountOptionTable>;

/** Undefined without an issuer: there are no tokens of service accounts then. */
export async function serviceAccountSettings(
  flags: Flags,
  files: FlagFiles,
): Promise<ServiceAccountSettings | undefined> {
  const [issuer, ...earlier] = flags['service-account-issuer'];
  const signingKey = await files.read('service-account-signing-key-file', flags['service-account-signing-key-file']);
  if ((issuer === undefined) !== (signingKey === undefined)) {
    files.problems.push('--service-account-issuer and --service-account-signing-key-file go together');
  }
  if (issuer === undefined || signingKey === undefined) return undefined;
  const keyFiles = flags['service-account-key-file'].map((path) => files.read('service-account-key-file', path));
  const keys = (await Promise.all(keyFiles)).filter((key) => key !== undefined);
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
