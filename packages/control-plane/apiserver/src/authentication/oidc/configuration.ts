/** Reads `--authentication-config`: an AuthenticationConfiguration with JWT authenticators and anonymous access. */
import { claimsScope, readUser, userScope } from '@flotilla/api';
import { type Parsed, anyText, boolean, list, mapping, optional, refined, text } from '@flotilla/base/schema';
import { type Program, type Value, readAnyWithDoubles } from '@flotilla/cel';
import type { FileSource } from '../../config/file-source.ts';
import { invalidConfiguration, readConfiguration } from '../../config/files.ts';
import { evaluateWithVariable, celExpressionSchema } from '../../config/expressions.ts';
import { type User, authenticatedUser } from '../../request/user.ts';
import { checkClaims, credentialId, readGroupsClaim, readStringClaim, userName } from './claimed-user.ts';
import { type OidcSettings, issuerProblem, signingAlgorithms } from './settings.ts';
import type { Claims } from './signed-claims.ts';

export interface AuthenticationFile {
  readonly oidc: readonly OidcSettings[];
  /** The settings for anonymous requests. If undefined, the `--anonymous-auth` flag applies. */
  readonly anonymous: { readonly enabled: boolean; readonly paths: readonly string[] | undefined } | undefined;
}

const word = text(/\S/u, 'a non-empty string');
const perhapsEmpty = optional(anyText);
const many = { min: 0, max: 64 };
const url = refined(word, issuerProblem);
const someClaims = (...kinds: readonly string[]) => optional(celExpressionSchema(claimsScope, kinds));
const prefixed = (...kinds: readonly string[]) =>
  mapping({ claim: optional(word, ''), prefix: perhapsEmpty, expression: someClaims(...kinds) });

const provider = mapping({
  issuer: mapping({
    url,
    discoveryURL: optional(url),
    certificateAuthority: perhapsEmpty,
    audiences: list(word, { min: 1, max: 64 }),
    audienceMatchPolicy: optional(text(/^(MatchAny)?$/u, 'MatchAny'), 'MatchAny'),
  }),
  claimValidationRules: optional(
    list(
      mapping({
        claim: optional(word, ''),
        requiredValue: optional(anyText, ''),
        expression: someClaims('bool'),
        message: optional(anyText, ''),
      }),
      many,
    ),
    [],
  ),
  claimMappings: mapping({
    username: prefixed('string'),
    groups: optional(prefixed('string', 'list')),
    uid: optional(mapping({ claim: optional(word, ''), expression: someClaims('string') })),
    extra: optional(
      list(
        mapping({
          key: text(/^[a-z0-9.-]+\/[^A-Z]+$/u, 'a lowercase, domain-prefixed path such as example.com/team'),
          valueExpression: celExpressionSchema(claimsScope, ['string', 'list']),
        }),
        many,
      ),
      [],
    ),
  }),
  userValidationRules: optional(
    list(mapping({ expression: celExpressionSchema(userScope, ['bool']), message: optional(anyText, '') }), many),
    [],
  ),
});
type ProviderConfig = Parsed<typeof provider>;

const schema = mapping({
  apiVersion: text(/^apiserver\.config\.k8s\.io\/v1(alpha1|beta1)?$/u, 'apiserver.config.k8s.io/v1'),
  kind: text(/^AuthenticationConfiguration$/u, 'AuthenticationConfiguration'),
  jwt: optional(list(provider, many), []),
  anonymous: optional(
    mapping({
      enabled: boolean,
      conditions: optional(list(mapping({ path: text(/^\//u, 'a path that begins with /') }), many)),
    }),
  ),
});

/**
 * Reads and validates an AuthenticationConfiguration file.
 * @throws OperatingError `INVALID_OPTIONS` if the file is unreadable or invalid.
 */
export async function readAuthentication(file: string, source: FileSource): Promise<AuthenticationFile> {
  const { jwt, anonymous } = await readConfiguration(file, schema, source);
  const problems = jwt.flatMap((config, i) => problemsOf(config).map((problem) => `jwt[${i}].${problem}`));
  const issuers = jwt.map(({ issuer }) => issuer.url);
  if (new Set(issuers).size < issuers.length) problems.push('jwt: duplicate issuer');
  if (problems.length > 0) throw invalidConfiguration(file, problems.join('; '));
  const paths = anonymous?.conditions?.map(({ path }) => path);
  return {
    oidc: jwt.map((config) => ({
      issuer: config.issuer.url,
      discoveryUrl: config.issuer.discoveryURL,
      audiences: config.issuer.audiences,
      ca: config.issuer.certificateAuthority || undefined,
      algorithms: signingAlgorithms,
      groupsClaim: config.claimMappings.groups?.claim ?? '',
      userOf: (claims) => userOf(claims, config),
    })),
    anonymous: anonymous && { enabled: anonymous.enabled, paths },
  };
}

/** Returns the validation errors of a JWT authenticator that involve more than one field. */
function problemsOf({ claimMappings, claimValidationRules }: ProviderConfig): readonly string[] {
  const { username, groups, uid, extra } = claimMappings;
  const problems = Object.entries({ username, groups, uid }).flatMap(([name, mapping]) => {
    if (!mapping) return [];
    const field = `claimMappings.${name}`;
    if ((mapping.claim === '') === (mapping.expression === undefined))
      return [`${field}: claim or expression is required`];
    const needsPrefix = 'prefix' in mapping && mapping.claim !== '' && mapping.prefix === undefined;
    return needsPrefix ? [`${field}.prefix: required when claim is set; it may be empty`] : [];
  });
  // A username that is derived from `claims.email` requires a check of `claims.email_verified`. Otherwise a user who
  // can choose their email address at the provider could impersonate anybody.
  const sources = [
    username.expression,
    ...extra.map(({ valueExpression }) => valueExpression),
    ...claimValidationRules.map((rule) => rule.expression),
  ].map((program) => program?.source ?? '');
  const usesEmail = /\bclaims\.\??email\b/u.test(username.expression?.source ?? '');
  if (usesEmail && !sources.some((source) => /\bclaims\.\??email_verified\b/u.test(source))) {
    problems.push(
      'claimMappings.username.expression: claims.email_verified must be used in it, in an extra valueExpression or in a claimValidationRule',
    );
  }
  return problems;
}

function userOf(payload: Claims, config: ProviderConfig): User {
  const { username, groups, uid, extra } = config.claimMappings;
  const claims = readAnyWithDoubles(payload);
  const ask = (program: Program | undefined): Value =>
    program ? evaluateWithVariable(program, 'claims', claims) : null;
  for (const { claim, requiredValue, expression: rule, message } of config.claimValidationRules) {
    if (rule) check(ask(rule), rule, message);
    else checkClaims(payload, { [claim]: requiredValue });
  }
  const { prefix: usernamePrefix = '' } = username;
  const name = username.expression
    ? requireString(ask(username.expression), 'username')
    : userName(payload, { usernameClaim: username.claim, usernamePrefix });
  if (name === '' && username.expression) throw new Error('oidc: the username is empty');
  const own = groups?.expression
    ? textsOf(ask(groups.expression), 'groups')
    : readGroupsClaim(payload, { groupsClaim: groups?.claim ?? '', groupsPrefix: groups?.prefix ?? '' });
  const uidText = uid?.expression
    ? requireString(ask(uid.expression), 'uid')
    : uid && readStringClaim(payload, uid.claim, 'oidc: parse uid claim');
  const facts = extra
    .map(({ key, valueExpression }) => [key, textsOf(ask(valueExpression), `extra ${key}`)] as const)
    .filter(([, values]) => values.length > 0);
  const details = { ...Object.fromEntries(facts), ...credentialId(payload) };
  const user = authenticatedUser(name, own, {
    ...(uidText ? { uid: uidText } : {}),
    ...(Object.keys(details).length > 0 && { extra: details }),
  });
  const seen = readUser({ username: name, uid: uidText ?? '', groups: own, extra: details });
  for (const { expression: rule, message } of config.userValidationRules) {
    if (rule) check(evaluateWithVariable(rule, 'user', seen), rule, message);
  }
  return user;
}

function check(holds: Value, { source }: Program, message: string): void {
  if (holds !== true) throw new Error(`oidc: ${message === '' ? `the rule '${source}' does not hold` : message}`);
}

function requireString(value: Value, what: string): string {
  if (typeof value === 'string') return value;
  throw new Error(`oidc: the ${what} is not a string`);
}

/**
 * Converts the result of a claim expression to a list of strings. Accepts a list of strings or a single string. Empty
 * strings and null are left out.
 */
function textsOf(value: Value, what: string): readonly string[] {
  if (value === null || value === '') return [];
  if (typeof value !== 'object' || !('kind' in value) || value.kind !== 'list') return [requireString(value, what)];
  return Array.from({ length: value.size }, (_, i) => requireString(value.at(i), what)).filter((text) => text !== '');
}
