/** The flag by which an operator asks a component for its health and metrics. */
export const healthAddressOption = {
  kind: 'string',
  placeholder: 'HOST:PORT',
  help: 'where /healthz, /readyz and /metrics are answered, in clear text (default: nowhere)',
  check: (value: string) => (/^.+:\d+$/u.test(value) ? undefined : `"${value}" is no address like 127.0.0.1:10257`),
} as const;
