/**
 * Checks for the name formats of Kubernetes, with the messages of `util/validation` in apimachinery. Each check returns
 * one message for each problem, so an empty list means that the value is valid.
 */

interface Format {
  readonly pattern: string;
  readonly maxLength: number;
  readonly text: string;
  readonly examples: readonly string[];
}

const label: Format = {
  pattern: '[a-z0-9]([-a-z0-9]*[a-z0-9])?',
  maxLength: 63,
  text: "a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', and must start and end with an alphanumeric character",
  examples: ['my-name', '123-abc'],
};
const subdomain: Format = {
  pattern: '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*',
  maxLength: 253,
  text: "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character",
  examples: ['example.com'],
};
const serviceLabel: Format = {
  pattern: '[a-z]([-a-z0-9]*[a-z0-9])?',
  maxLength: 63,
  text: "a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end with an alphanumeric character",
  examples: ['my-name', 'abc-123'],
};
const qualifiedPart: Format = {
  pattern: '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]',
  maxLength: 63,
  text: "must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character",
  examples: ['MyName', 'my.name', '123-abc'],
};
const labelValue: Format = {
  pattern: '(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?',
  maxLength: 63,
  text: "a valid label must be an empty string or consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character",
  examples: ['MyValue', 'my_value', '12345'],
};
const wildcardHost: Format = {
  pattern: `\\*\\.${subdomain.pattern}`,
  maxLength: 253,
  text: "a wildcard DNS-1123 subdomain must start with '*.', followed by a valid DNS subdomain, which must consist of lower case alphanumeric characters, '-' or '.' and end with an alphanumeric character",
  examples: ['*.example.com'],
};
const searchDomain: Format = {
  pattern: '_?[a-z0-9]([-_a-z0-9]*[a-z0-9])?(\\._?[a-z0-9]([-_a-z0-9]*[a-z0-9])?)*',
  maxLength: 253,
  text: "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '_', '-' or '.', and must start and end with an alphanumeric character",
  examples: ['example.com'],
};
const configKey: Format = {
  pattern: '[-._a-zA-Z0-9]+',
  maxLength: 253,
  text: "a valid config key must consist of alphanumeric characters, '-', '_' or '.'",
  examples: ['key.name', 'KEY_NAME', 'key-name'],
};
const httpHeader: Format = {
  pattern: '[-A-Za-z0-9]+',
  maxLength: Infinity,
  text: "a valid HTTP header must consist of alphanumeric characters or '-'",
  examples: ['X-Header-Name'],
};

const identifier: Format = {
  pattern: '[A-Za-z_][A-Za-z0-9_]*',
  maxLength: 32,
  text: "a valid C identifier must start with alphabetic character or '_', followed by a string of alphanumeric characters or '_'",
  examples: ['my_name', 'MY_NAME', 'MyName'],
};

export function tooLongText(maxLength: number): string {
  return `must be no more than ${maxLength} characters`;
}

/**
 * Builds the error message of a format: `must … (e.g. 'a',  or 'b', regex used for validation is '…')`. The double
 * space matches Kubernetes.
 */
function formatText({ pattern, text, examples }: Format): string {
  return `${text} (e.g. ${examples.map((example) => `'${example}', `).join(' or ')}regex used for validation is '${pattern}')`;
}

function checker(format: Format): (value: string) => readonly string[] {
  const whole = new RegExp(`^(?:${format.pattern})$`, 'u');
  const text = formatText(format);
  return (value) => {
    const problems = whole.test(value) ? [] : [text];
    return value.length > format.maxLength ? [tooLongText(format.maxLength), ...problems] : problems;
  };
}

export const dnsSubdomainProblems = checker(subdomain);
/** Validates a wildcard host name, such as `*.example.com`. */
export const wildcardHostProblems = checker(wildcardHost);
/** Validates a DNS search domain. Underscores are allowed, because they are common in search domains. */
export const searchDomainProblems = checker(searchDomain);
export const dns1035LabelProblems = checker(serviceLabel);
export const labelValueProblems = checker(labelValue);
export const httpHeaderProblems = checker(httpHeader);
/** Validates a C identifier, which is the format of device attribute names. */
export const identifierProblems = checker(identifier);
export const conditionReasonProblems = checker({
  pattern: '[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?',
  text: "a condition reason must start with alphabetic character, optionally followed by a string of alphanumeric characters or '_,:', and must end with an alphanumeric character or '_'",
  examples: ['my_name', 'MY_NAME', 'MyName', 'ReasonA,ReasonB', 'ReasonA:ReasonB'],
  maxLength: Infinity,
});
const partProblems = checker(qualifiedPart);
const labelShape = checker(label);
const subdomainShape = new RegExp(`^${subdomain.pattern}$`, 'u');
const configKeyShape = checker(configKey);

/** Validates an RFC 1123 DNS label, which is a single part of a domain name. */
export function dnsLabelProblems(value: string): readonly string[] {
  const problems = labelShape(value);
  if (!value.includes('.') || !subdomainShape.test(value)) return problems;
  return problems.map((text) => (text === formatText(label) ? 'must not contain dots' : text));
}

/**
 * Validates a qualified name (`name` or `example.com/name`), which is the format of label keys, finalizers and resource
 * names.
 */
export function qualifiedNameProblems(value: string): readonly string[] {
  if (value !== '' && !value.includes('/')) return partProblems(value).map((text) => `name part ${text}`);
  const parts = value.split('/');
  if (parts.length > 2) {
    return [
      `a qualified name ${formatText(qualifiedPart)} with an optional DNS subdomain prefix and '/' (e.g. 'example.com/MyName')`,
    ];
  }
  const name = parts.at(-1) ?? '';
  const prefix = parts.length === 2 ? parts[0] : undefined;
  return [
    ...(prefix === undefined ? [] : prefixProblems(prefix)),
    ...(name === '' ? ['name part must be non-empty'] : []),
    ...partProblems(name).map((text) => `name part ${text}`),
  ];
}

function prefixProblems(prefix: string): readonly string[] {
  if (prefix === '') return ['prefix part must be non-empty'];
  return dnsSubdomainProblems(prefix).map((text) => `prefix part ${text}`);
}

function pathLike(value: string): readonly string[] {
  if (value === '.') return ["must not be '.'"];
  if (value === '..') return ["must not be '..'"];
  return value.startsWith('..') ? ["must not start with '..'"] : [];
}

export function envNameProblems(value: string): readonly string[] {
  if (value === '') return ['environment variable name must be non-empty'];
  if (/^[ -<>-~]+$/u.test(value)) return [];
  return ["a valid environment variable name must consist only of printable ASCII characters other than '='"];
}

export function configKeyProblems(value: string): readonly string[] {
  return [...configKeyShape(value), ...pathLike(value)];
}

/** Validates a port name against the IANA rules for service names. */
export function portNameProblems(value: string): readonly string[] {
  return [
    ...(value.length > 15 ? ['must be no more than 15 characters'] : []),
    ...(/^[-a-z0-9]+$/u.test(value) ? [] : ['must contain only alpha-numeric characters (a-z, 0-9), and hyphens (-)']),
    ...(/[a-z]/u.test(value) ? [] : ['must contain at least one letter (a-z)']),
    ...(value.includes('--') ? ['must not contain consecutive hyphens'] : []),
    ...(value.startsWith('-') || value.endsWith('-') ? ['must not begin or end with a hyphen'] : []),
  ];
}

export function portNumberProblems(port: number): readonly string[] {
  return port >= 1 && port <= 65535 ? [] : ['must be between 1 and 65535, inclusive'];
}

/**
 * Validates a name that only needs to be a valid URL path segment. Such a name may contain colons, as the role
 * `system:node` does.
 */
export function pathSegmentProblems(name: string): readonly string[] {
  if (name === '.' || name === '..') return [`may not be '${name}'`];
  return ['/', '%'].filter((char) => name.includes(char)).map((char) => `may not contain '${char}'`);
}
