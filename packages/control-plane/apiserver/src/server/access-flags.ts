/** Defines the authentication and authorization flags, and converts them to `AccessOptions`. */
import type { OptionTable, OptionValues } from '@flotilla/base';
import { type FrontProxySettings, frontProxyNames, frontProxyOptionTable } from '@flotilla/wire';
import type { FlagFiles } from '../config/files.ts';
import type { AccessOptions } from './access.ts';
import type { AuthenticationFile } from '../authentication/oidc/configuration.ts';
import { oidcOptionTable, oidcSettings } from '../authentication/oidc/flags.ts';
import { serviceAccountOptionTable, serviceAccountSettings } from '../authentication/service-accounts/flags.ts';
import { tokenWebhookOptionTable, tokenWebhookSettings } from '../authentication/webhook/flags.ts';
import { authorizationOptionTable, authorizerChoices } from '../authorization/flags.ts';

export const accessOptionTable = {
  'client-ca-file': { kind: 'string', placeholder: 'FILE', help: 'CA bundle that verifies client certificates' },
  ...frontProxyOptionTable,
  'token-auth-file': { kind: 'string', placeholder: 'FILE', help: 'Bearer tokens: CSV of token,user,uid,"groups"' },
  'enable-bootstrap-token-auth': {
    kind: 'boolean',
    default: false,
    help: 'Accept bootstrap tokens: Secrets of type bootstrap.kubernetes.io/token in kube-system',
  },
  'enforce-node-identities': {
    kind: 'boolean',
    default: false,
    help: "Accept a node's certificates only for keys that the node-identity-controller has bound to its name",
  },
  'enforce-node-revocations': {
    kind: 'boolean',
    default: false,
    help: "Refuse nodes' certificates for the keys that the ConfigMap kube-system/revoked-node-keys lists",
  },
  'server-keys-dir': {
    kind: 'string',
    placeholder: 'DIR',
    help: 'Accept server tokens, and exchange them for the --server-keys in this directory',
  },
  'server-keys': {
    kind: 'list',
    default: [],
    placeholder: 'FILE,…',
    help: 'Files to send to a joining server; missing files are skipped',
  },
  ...serviceAccountOptionTable,
  'authentication-config': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'AuthenticationConfiguration with JWT authenticators and anonymous paths; replaces the --oidc-* flags',
  },
  ...oidcOptionTable,
  ...tokenWebhookOptionTable,
  'anonymous-auth': {
    kind: 'boolean',
    default: true,
    help: 'Accept requests without credentials as system:anonymous',
  },
  'api-audiences': {
    kind: 'list',
    default: [],
    placeholder: 'NAME,…',
    help: 'Token audiences that this server accepts. Default: the ServiceAccount issuers',
  },
  ...authorizationOptionTable,
} as const satisfies OptionTable;

export async function accessOptions(
  flags: OptionValues<typeof accessOptionTable>,
  files: FlagFiles,
): Promise<AccessOptions> {
  const tokens = files.read('token-auth-file', flags['token-auth-file']);
  const serviceAccounts = serviceAccountSettings(flags, files);
  const { oidc, anonymous } = await providersOf(flags, files);
  if (oidc.some(({ issuer }) => serviceAccounts?.issuers.includes(issuer) === true)) {
    files.problems.push('--oidc-issuer-url: must differ from every --service-account-issuer');
  }
  const directory = flags['server-keys-dir'];
  return {
    clientCa: files.read('client-ca-file', flags['client-ca-file']),
    frontProxy: frontProxySettings(flags, files),
    tokenFile: tokens === undefined ? undefined : { path: flags['token-auth-file'] ?? '', text: tokens },
    bootstrapTokens: flags['enable-bootstrap-token-auth'],
    serverKeys: directory === undefined ? undefined : { directory, names: flags['server-keys'] },
    nodeIdentities: flags['enforce-node-identities'],
    nodeRevocations: flags['enforce-node-revocations'],
    serviceAccounts,
    oidc,
    tokenWebhook: await tokenWebhookSettings(flags, files),
    anonymousAuth: anonymous?.enabled ?? flags['anonymous-auth'],
    anonymousPaths: anonymous?.paths,
    authorizers: await authorizerChoices(flags, files),
    ...(flags['api-audiences'].length > 0 && { apiAudiences: flags['api-audiences'] }),
  };
}

async function providersOf(
  flags: OptionValues<typeof accessOptionTable>,
  files: FlagFiles,
): Promise<AuthenticationFile> {
  const byFlags = oidcSettings(flags, files);
  const file = flags['authentication-config'];
  if (file === undefined) return { oidc: byFlags ? [byFlags] : [], anonymous: undefined };
  if (byFlags) files.problems.push('authentication-config file and oidc-* flags are mutually exclusive');
  const { readAuthentication } = await import('../authentication/oidc/configuration.ts');
  const read = await readAuthentication(file, files.source);
  if (read.anonymous && !flags['anonymous-auth']) {
    files.problems.push(
      '--anonymous-auth flag cannot be set when anonymous field is configured in authentication configuration file',
    );
  }
  return read;
}

/**
 * Builds the front proxy settings from the `--requestheader-*` flags. Returns undefined if no front proxy is
 * configured.
 */
function frontProxySettings(
  flags: OptionValues<typeof frontProxyOptionTable>,
  files: FlagFiles,
): FrontProxySettings | undefined {
  for (const flag of Object.keys(frontProxyOptionTable) as (keyof typeof frontProxyOptionTable)[]) {
    const value = flags[flag];
    if (Array.isArray(value) && value.includes('')) files.problems.push(`empty value in ${JSON.stringify(flag)}`);
  }
  const ca = files.read('requestheader-client-ca-file', flags['requestheader-client-ca-file']);
  return ca === undefined ? undefined : { ca, ...frontProxyNames(flags) };
}
