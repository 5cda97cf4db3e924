/** Validates a webhook's `clientConfig`, which is a URL or a Service reference, and the review versions that it takes. */
import { type FieldError, invalidField, requiredField } from '../field-error.ts';
import type { admissionregistrationV1 as v1 } from '../object.ts';
import { checkEach, findRepeatedIndexes, notEmpty } from './checks.ts';
import { dns1035LabelProblems, dnsSubdomainProblems, portNumberProblems } from './names.ts';

const form = '; desired format: https://host[/path]';

/** Returns the error message that Go's URL parser gives for an invalid host. */
function hostProblem(authority: string): string {
  const [character] = /[ \\^`{|}]/u.exec(authority) ?? [];
  return character === undefined ? 'invalid host' : `invalid character ${JSON.stringify(character)} in host name`;
}

function urlErrors(text: string, path: string): readonly FieldError[] {
  // The scheme and host are extracted by hand to match Go. `URL` would parse `https:///a` as having the host `a`, and
  // would reject a string without a scheme, which Go parses as a path.
  const [, scheme = '', authority = ''] = /^(?:([a-z][a-z\d+.-]*):)?(?:\/\/([^/?#]*))?/iu.exec(text) ?? [];
  const absolute = authority === '' ? `https://host/${text}` : `https:${text.slice(text.indexOf('//'))}`;
  if (!URL.canParse(absolute))
    return [
      requiredField(path, `url must be a valid URL: parse ${JSON.stringify(text)}: ${hostProblem(authority)}${form}`),
    ];
  const { username, password, hash, search } = new URL(absolute);
  const notPermitted = (what: string): string => `${what} not permitted in the URL`;
  return [
    ...(scheme.toLowerCase() === 'https'
      ? []
      : [invalidField(path, scheme, `'https' is the only allowed URL scheme${form}`)]),
    ...(authority === '' ? [invalidField(path, '', `host must be specified${form}`)] : []),
    ...(username + password === '' ? [] : [invalidField(path, username, notPermitted('user information is'))]),
    ...(hash === '' ? [] : [invalidField(path, hash.slice(1), notPermitted('fragments are'))]),
    ...(search === '' ? [] : [invalidField(path, search.slice(1), notPermitted('query parameters are'))]),
  ];
}

function urlPathErrors(urlPath: string, path: string): readonly FieldError[] {
  if (urlPath === '' || urlPath === '/') return [];
  if (urlPath === '//') return [invalidField(path, urlPath, 'segment[0] may not be empty')];
  const segments = urlPath.slice(1).replace(/\/$/u, '').split('/');
  return [
    ...(urlPath.startsWith('/') ? [] : [invalidField(path, urlPath, "must start with a '/'")]),
    ...segments.flatMap((segment, index) => {
      if (segment === '') return [invalidField(path, urlPath, `segment[${index}] may not be empty`)];
      return dnsSubdomainProblems(segment).map((problem) =>
        invalidField(path, urlPath, `segment[${index}]: ${problem}`),
      );
    }),
  ];
}

function serviceErrors({ name, namespace, path: urlPath = '', port = 443 }: v1.ServiceReference, path: string) {
  return [
    ...notEmpty(`${path}.name`, name),
    ...notEmpty(`${path}.namespace`, namespace),
    ...portNumberProblems(port).map((problem) => invalidField(`${path}.port`, port, `port is not valid: ${problem}`)),
    ...urlPathErrors(urlPath, `${path}.path`),
  ];
}

export function defaultClient(client: v1.WebhookClientConfig): v1.WebhookClientConfig {
  const { service } = client;
  return service ? { ...client, service: { ...service, port: service.port ?? 443 } } : client;
}

export function clientErrors({ url, service }: v1.WebhookClientConfig, path: string): readonly FieldError[] {
  if ((url === undefined) === (service === undefined)) {
    return [requiredField(path, 'exactly one of url or service is required')];
  }
  return [
    ...(url === undefined ? [] : urlErrors(url, `${path}.url`)),
    ...(service ? serviceErrors(service, `${path}.service`) : []),
  ];
}

export const reviewVersions: readonly string[] = ['v1', 'v1beta1'];

/** @param ifEmpty the detail of the error for an empty list */
export function reviewVersionErrors(
  versions: readonly string[],
  path: string,
  ifEmpty?: string,
): readonly FieldError[] {
  if (versions.length === 0) return [requiredField(path, ifEmpty)];
  const again = findRepeatedIndexes(versions, (version) => version);
  return [
    ...checkEach(versions, path, (version, at, index) =>
      again.has(index)
        ? [invalidField(at, version, 'duplicate version')]
        : dns1035LabelProblems(version).map((problem) => invalidField(at, version, problem)),
    ),
    ...(versions.some((version) => reviewVersions.includes(version))
      ? []
      : [invalidField(path, versions, `must include at least one of ${reviewVersions.join(', ')}`)]),
  ];
}
