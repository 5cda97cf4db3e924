/** Authentication and authorization, composed from the server's settings. */
import type { Clock, Logger, Randomness } from '@flotilla/base';
import type { KindCaches } from '../cache/kind-caches.ts';
import type { Answer, Exchange } from '../http/exchange.ts';
import type { Freshness } from '../cache/freshness.ts';
import { type Authenticator, createAuthenticator, forThisServer } from '../authentication/authenticator.ts';
import { bootstrapTokens } from '../authentication/bootstrap-tokens.ts';
import {
  type FrontProxies,
  type FrontProxySettings,
  frontProxies,
} from '../authentication/front-proxy/front-proxies.ts';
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
import { type KnownObjects, knownObjects } from '../cache/known-objects.ts';

export interface AccessOptions {
  /** PEM: the authorities of clients' certificates. Undefined: the server accepts none. */
  readonly clientCa?: string | undefined;
  /** Undefined: there are no front proxies. */
  readonly frontProxy?: FrontProxySettings | undefined;
  /** The content of the file of `--token-auth-file`. */
  readonly tokenFile?: TokenFile | undefined;
  /** Whether Secrets of the type `bootstrap.kubernetes.io/token` in kube-system are tokens. Default: false. */
  readonly bootstrapTokens?: boolean | undefined;
  /** The OpenID providers whose tokens are accepted. */
  readonly oidc?: readonly OidcSettings[] | undefined;
  /** Undefined: the server has no tokens of service accounts. */
  readonly serviceAccounts?: ServiceAccountSettings | undefined;
  /** The audiences of tokens that this server accepts. Default: the issuers of service accounts' tokens. */
  readonly apiAudiences?: readonly string[] | undefined;
  /** Undefined: no webhook is asked to identify tokens. */
  readonly tokenWebhook?: TokenWebhookSettings | undefined;
  /** Whether requests without a credential are accepted, as `system:anonymous`. Default: true. */
  readonly anonymousAuth?: boolean;
  /** The only paths that anonymous requests may use. Default: all. */
  readonly anonymousPaths?: readonly string[] | undefined;
  /** The authorisers, in the order in which they are asked. Default: Node, RBAC. */
  readonly authorizers?: readonly AuthorizerChoice[] | undefined;
}

export interface AccessSurroundings {
  readonly caches: KindCaches;
  readonly freshness: Freshness;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
  /** `host:port` of this server. */
  readonly address: () => string;
}

export interface Access {
  readonly objects: KnownObjects;
  readonly authenticator: Authenticator;
  /** Undefined: there are none. */
  readonly frontProxies: FrontProxies | undefined;
  readonly authorizer: Authorizer;
  /** How tokens of service accounts are made; undefined where there are none. */
  readonly accounts: { readonly settings: ServiceAccountSettings; readonly keys: AccountKeys } | undefined;
  /** The uses of tokens in Secrets; undefined where there are no tokens of service accounts. */
  readonly legacyUses: LegacyUses | undefined;
  /** The documents by which others verify these tokens; undefined for any other path. */
  readonly tokenDocuments: (exchange: Exchange) => Answer | undefined;
  /** The caller reports that the standard roles exist. Before that, no request is refused. */
  rolesAreReady(): void;
}

/** @throws OperatingError for keys or a token file that can't be read. */
export function createAccess(options: AccessOptions, surroundings: AccessSurroundings): Access {
  const { tokenFile, serviceAccounts: settings, anonymousAuth = true } = options;
  const { caches, freshness, clock, randomness, logger, address } = surroundings;
  const objects = knownObjects(caches, freshness);
  const accounts = settings && { settings, keys: readAccountKeys(settings) };
  const audiences = options.apiAudiences ?? settings?.issuers ?? [];
  const uses = legacyUses(clock);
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
        // These come after service accounts, because an unknown signature causes a request for the provider's keys.
        ...(options.oidc ?? []).map((provider) => forThisServer(audiences, idTokens(provider, clock))),
        ...(options.tokenWebhook ? [reviewedTokens(options.tokenWebhook, audiences, { clock, randomness })] : []),
      ],
      audiences,
      anonymousAuth,
      anonymousPaths: options.anonymousPaths,
      clock,
      logger,
    }),
    frontProxies: options.frontProxy && frontProxies(options.frontProxy, options.clientCa),
    authorizer: createAuthorizer({
      modes: authorizationModes(options.authorizers ?? [{ mode: 'Node' }, { mode: 'RBAC' }], {
        caches,
        objects,
        clock,
        randomness,
        logger,
      }),
      objects,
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
