/** Defines the `--oidc-*` flags and converts them to the settings of an OIDC authenticator. */
import type { OptionTable, OptionValues } from '@flotilla/base';
import type { FlagFiles } from '../../config/files.ts';
import type { User } from '../../request/user.ts';
import { claimedUser } from './claimed-user.ts';
import { type OidcSettings, type PlainClaims, issuerProblem, signingAlgorithms } from './settings.ts';
import type { Claims } from './signed-claims.ts';

export const oidcOptionTable = {
  'oidc-issuer-url': {
    kind: 'string',
    placeholder: 'URL',
    help: 'URL of the OIDC issuer; must be https',
  },
  'oidc-client-id': { kind: 'string', placeholder: 'NAME', help: 'Client ID that ID tokens must be issued for' },
  'oidc-ca-file': {
    kind: 'string',
    placeholder: 'FILE',
    help: "CA bundle that verifies the OIDC issuer. Default: the system's roots",
  },
  'oidc-username-claim': {
    kind: 'string',
    default: 'sub',
    placeholder: 'CLAIM',
    help: 'Claim to use as the user name',
  },
  'oidc-username-prefix': {
    kind: 'string',
    placeholder: 'TEXT',
    help: 'Prefix for user names; - for none. Default: the issuer URL and #, or none for the email claim',
  },
  'oidc-groups-claim': { kind: 'string', placeholder: 'CLAIM', help: "Claim to use as the user's groups" },
  'oidc-groups-prefix': { kind: 'string', placeholder: 'TEXT', help: 'Prefix for group names' },
  'oidc-signing-algs': {
    kind: 'list',
    default: ['RS256'],
    placeholder: 'NAME,…',
    help: 'Allowed signing algorithms',
  },
  'oidc-required-claim': {
    kind: 'list',
    default: [],
    keepsCommas: true,
    addsToPlan: true,
    placeholder: 'KEY=VALUE',
    help: 'Claim and value that ID tokens must have; may be repeated',
  },
} as const satisfies OptionTable;

type Flags = OptionValues<typeof oidcOptionTable>;

/** Builds the OIDC settings from the `--oidc-*` flags. Returns undefined if OIDC is not configured. */
export function oidcSettings(flags: Flags, files: FlagFiles): OidcSettings | undefined {
  const { 'oidc-issuer-url': issuer = '', 'oidc-client-id': clientId = '' } = flags;
  const ca = files.read('oidc-ca-file', flags['oidc-ca-file']);
  if (issuer === '' || clientId === '') {
    if (isConfigured(flags)) {
      files.problems.push(
        'oidc-issuer-url and oidc-client-id must be specified together when any oidc-* flags are set',
      );
    }
    return undefined;
  }
  const problem = issuerProblem(issuer);
  if (problem !== undefined) files.problems.push(`--oidc-issuer-url: ${problem}`);
  for (const algorithm of flags['oidc-signing-algs']) {
    if (!signingAlgorithms.includes(algorithm)) {
      files.problems.push(`oidc: unsupported signing alg: ${JSON.stringify(algorithm)}`);
    }
  }
  const usernameClaim = flags['oidc-username-claim'];
  const plain: PlainClaims = {
    usernameClaim,
    usernamePrefix: usernamePrefix(flags['oidc-username-prefix'] ?? '', usernameClaim === 'email' ? '' : `${issuer}#`),
    groupsClaim: flags['oidc-groups-claim'] ?? '',
    groupsPrefix: flags['oidc-groups-prefix'] ?? '',
    requiredClaims: requiredClaims(flags['oidc-required-claim'], files.problems),
  };
  const userOf = (claims: Claims): User => claimedUser(claims, plain);
  return {
    issuer,
    audiences: [clientId],
    ca,
    algorithms: flags['oidc-signing-algs'],
    groupsClaim: plain.groupsClaim,
    userOf,
  };
}

/** Returns true if any `--oidc-*` flag differs from its default. */
function isConfigured(flags: Flags): boolean {
  return Object.entries(oidcOptionTable).some(([name, option]) => {
    const value = flags[name as keyof Flags];
    return value !== undefined && String(value) !== ('default' in option ? String(option.default) : undefined);
  });
}

function usernamePrefix(given: string, usual: string): string {
  if (given === '-') return '';
  return given === '' ? usual : given;
}

function requiredClaims(pairs: readonly string[], problems: string[]): Readonly<Record<string, string>> {
  const claims = new Map<string, string>();
  for (const pair of pairs) {
    const [, key, value] = /^([^=]*)=(.*)$/s.exec(pair) ?? [];
    if (key === undefined || value === undefined) {
      problems.push('--oidc-required-claim: malformed pair, expect string=string');
    } else claims.set(key.trim(), value.trim());
  }
  return Object.fromEntries(claims);
}
