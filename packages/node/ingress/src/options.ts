/** Defines the command-line flags of `flotilla ingress`. */
import type { OptionTable } from '@flotilla/base';

const port = { kind: 'integer', min: 0, max: 65_535 } as const;

export const ingressOptions = {
  kubeconfig: { kind: 'string', help: 'Path to the kubeconfig file', placeholder: 'FILE' },
  address: {
    kind: 'string',
    default: '127.0.0.1',
    placeholder: 'IP',
    help: 'Address to listen on; published in the status of Ingresses',
  },
  'http-port': { ...port, default: 80, help: "HTTP port; falls back to this port plus 8000 if the user can't bind it" },
  'https-port': {
    ...port,
    default: 443,
    help: "HTTPS port; falls back to this port plus 8000 if the user can't bind it",
  },
  'publish-service': {
    kind: 'string',
    placeholder: 'NAMESPACE/NAME',
    help: 'Publish the load balancer of this Service in the status of Ingresses, instead of --address',
  },
  'localhost-http-port': { ...port, help: 'A further HTTP port at 127.0.0.1; needs --localhost-https-port' },
  'localhost-https-port': { ...port, help: 'A further HTTPS port at 127.0.0.1; needs --localhost-http-port' },
  'probe-nodes': {
    kind: 'boolean',
    default: false,
    help: 'Probe the nodes every second, and try pods on unresponsive nodes last',
  },
} as const satisfies OptionTable;
