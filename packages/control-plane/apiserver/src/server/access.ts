/** Builds the API server's authenticator and authorizer from its settings. */
import type { Clock, Logger, Randomness } from '@flotilla/base';
import { type FrontProxies, type FrontProxySettings, frontProxies } from '@flotilla/wire';
import type { KindCaches } from '../cache/kind-caches.ts';
import type { Outside } from '../egress/outside.ts';
import type { Answer, Exchange } from '../http/exchange.ts';
import type { Freshness } from '../cache/freshness.ts';
import type { Revocations } from '../cache/revocations.ts';
import { type Authenticator, createAuthenticator, forThisServer } from '../authentication/authenticator.ts';
import { bootstrapTokens } from '../authentication/bootstrap-tokens.ts';
import { type NodeKeyGuard, nodeIdentities, nodeRevocations } from '../authentication/node-identities.ts';
import { type ServerKeyFiles, serverTokenUsers } from '../authentication/server-tokens.ts';
import { idTokens } from '../authentication/oidc/id-tokens.ts';
import type { OidcSettings } from '../authentication/oidc/settings.ts';
import { accountTokens } from '../authentication/service-accounts/account-tokens.ts';
import { accountDiscovery } from '../authentication/service-accounts/discovery.ts';
import { type LegacyUses, legacyUses } from '../authentication/service-accounts/legacy-uses.ts';
import {
  type AccountKeys,
  type ServiceAccountSettings,
  readAccountKeys,
} from '../authentication/service-accounts/settings.ts';
import { type TokenFile, staticTokens } from '../authentication/static-tokens.ts';
import { type TokenWebhookSettings, reviewedTokens } from '../authentication/webhook/reviewed-tokens.ts';
import { type Authorizer, createAuthorizer } from '../authorization/authorizer.ts';
import { type AuthorizerChoice, authorizationModes } from '../authorization/modes.ts';
import { nodeIdentityMode } from '../authorization/node-identity.ts';
import { type KnownObjects, knownObjects } from '../cache/known-objects.ts';

export interface AccessOptions {
  /** The CA bundle that verifies client certificates, in PEM format. Default: no client certificate is accepted. */
  readonly clientCa?: string | undefined;
  /** The settings for request header (front proxy) authentication. Default: disabled. */
  readonly frontProxy?: FrontProxySettings | undefined;
  /** The content of `--token-auth-file`. */
  readonly tokenFile?: TokenFile | undefined;
  /** Enables bootstrap tokens: Secrets of type `bootstrap.kubernetes.io/token` in kube-system. Default: false. */
  readonly bootstrapTokens?: boolean | undefined;
  /**
   * The key files that a joining server gets in exchange for a server token. Setting this enables server tokens.
   * Default: disabled.
   */
  readonly serverKeys?: ServerKeyFiles | undefined;
  /** If true, a node's certificate is accepted only if its key is bound to the node's name. Default: false. */
  readonly nodeIdentities?: boolean | undefined;
  /**
   * If true, node certificates are rejected if their key is listed in the ConfigMap `revokedNodeKeys`. Ignored if
   * `nodeIdentities` is set. Default: false.
   */
  readonly nodeRevocations?: boolean | undefined;
  /** The OIDC providers whose ID tokens are accepted. */
  readonly oidc?: readonly OidcSettings[] | undefined;
  /** The settings for issuing and verifying ServiceAccount tokens. Default: disabled. */
  readonly serviceAccounts?: ServiceAccountSettings | undefined;
  /** The token audiences that this server accepts. Default: the ServiceAccount issuers. */
  readonly apiAudiences?: readonly string[] | undefined;
  /** The settings for webhook token authentication. Default: disabled. */
  readonly tokenWebhook?: TokenWebhookSettings | undefined;
  /** Whether requests without a credential are accepted, as `system:anonymous`. Default: true. */
  readonly anonymousAuth?: boolean;
  /** The only paths that anonymous requests may use. Default: all. */
  readonly anonymousPaths?: readonly string[] | undefined;
  /** The authorizers, in order. Default: Node, RBAC. */
  readonly authorizers?: readonly AuthorizerChoice[] | undefined;
}

export interface AccessDependencies {
  readonly caches: KindCaches;
  readonly freshness: Freshness;
  readonly revocations: Revocations;
  readonly outside: Outside;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
  /** `host:port` of this server. */
  readonly address: () => string;
}

export interface Access {
  readonly objects: KnownObjects;
  readonly authenticator: Authenticator;
  /** Authenticates requests from a front proxy. Undefined if no front proxy is configured. */
  readonly frontProxies: FrontProxies | undefined;
  /**
   * Rejects node certificates whose keys are revoked or not bound to the node. Undefined if every valid node
   * certificate is accepted.
   */
  readonly nodeKeys: NodeKeyGuard | undefined;
  readonly authorizer: Authorizer;
  /** Settings for issuing ServiceAccount tokens; undefined if they are disabled. */
  readonly accounts: { readonly settings: ServiceAccountSettings; readonly keys: AccountKeys } | undefined;
  /** Tracks the use of legacy tokens; undefined if ServiceAccount tokens are disabled. */
  readonly legacyUses: LegacyUses | undefined;
  /** Serves OIDC discovery for ServiceAccount tokens. Returns undefined for any other path. */
  readonly tokenDocuments: (exchange: Exchange) => Answer | undefined;
  /**
   * Signals that the default RBAC roles exist. Until it is called, requests that would be forbidden wait instead of
   * being rejected.
   */
  rolesAreReady(): void;
}

/**
 * Creates the authenticator, the authorizer and their supporting components.
 * @throws OperatingError if a ServiceAccount key or the token file is invalid.
 */
export function createAccess(options: AccessOptions, dependencies: AccessDependencies): Access {
  const { tokenFile, serviceAccounts: settings, anonymousAuth = true } = options;
  const { caches, freshness, revocations, outside, clock, randomness, logger, address } = dependencies;
  const objects = knownObjects(caches, freshness);
  const accounts = settings && { settings, keys: readAccountKeys(settings) };
  const audiences = options.apiAudiences ?? settings?.issuers ?? [];
  const uses = legacyUses(clock);
  const identities = options.nodeIdentities === true ? nodeIdentities(caches, objects) : undefined;
  const nodeKeys = identities ?? (options.nodeRevocations === true ? nodeRevocations(caches, objects) : undefined);
  const modes = authorizationModes(options.authorizers ?? [{ mode: 'Node' }, { mode: 'RBAC' }], {
    caches,
    objects,
    outside,
    clock,
    randomness,
    logger,
  });
  const ofAccounts = accounts && {
    keys: accounts.keys.verifying,
    issuers: accounts.settings.issuers,
    audiences,
    objects,
    clock,
    noteUse: uses.note,
  };
  let rolesAreReady = (): void => undefined;
  const ready = new Promise<void>((resolve) => {
    rolesAreReady = resolve;
  });
  return {
    objects,
    authenticator: createAuthenticator({
      tokens: [
        ...(tokenFile ? [forThisServer(audiences, staticTokens(tokenFile))] : []),
        ...(ofAccounts ? [accountTokens(ofAccounts)] : []),
        ...(options.bootstrapTokens === true ? [forThisServer(audiences, bootstrapTokens(objects, clock))] : []),
        ...(options.serverKeys ? [forThisServer(audiences, serverTokenUsers(objects, clock))] : []),
        // OIDC comes after ServiceAccount tokens, because a token with an unknown signature makes the OIDC
        // authenticator fetch the provider's keys.
        ...(options.oidc ?? []).map((provider) => forThisServer(audiences, idTokens(provider, dependencies))),
        ...(options.tokenWebhook ? [reviewedTokens(options.tokenWebhook, audiences, dependencies)] : []),
      ],
      audiences,
      anonymousAuth,
      anonymousPaths: options.anonymousPaths,
      nodeKeys,
      revocations,
      clock,
      logger,
    }),
    nodeKeys,
    frontProxies: options.frontProxy && frontProxies(options.frontProxy, options.clientCa),
    authorizer: createAuthorizer({
      modes: identities ? [nodeIdentityMode(identities.isBound), ...modes] : modes,
      objects,
      revocations,
      ready,
    }),
    accounts,
    legacyUses: accounts && uses,
    tokenDocuments: accounts
      ? accountDiscovery({
          issuer: accounts.settings.issuers[0],
          jwksUri: accounts.settings.jwksUri,
          address,
          keys: accounts.keys.verifying,
        })
      : () => undefined,
    rolesAreReady: () => rolesAreReady(),
  };
}
