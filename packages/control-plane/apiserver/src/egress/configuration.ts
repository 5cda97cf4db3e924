/**
 * Reads the EgressSelectorConfiguration of `--egress-selector-config-file`, which determines how the API server
 * connects to the cluster network.
 */
import { type OperatingError, errorMessageOf } from '@flotilla/base';
import { bareHostname, effectivePort } from '@flotilla/base/http-proxy';
import type { OutsideHttps } from '@flotilla/base/outside-https';
import { list, mapping, oneOf, optional, text } from '@flotilla/base/schema';
import type { FileSource } from '../config/file-source.ts';
import { invalidConfiguration, readConfiguration } from '../config/files.ts';
import { type ClusterDial, type ProxyAddress, dialDirect, dialThrough } from './dial.ts';

interface TlsFiles {
  readonly caBundle: string;
  readonly clientKey: string;
  readonly clientCert: string;
}

const file = optional(text(/./, 'the path of a file'), '');
const schema = mapping({
  apiVersion: text(/^apiserver\.k8s\.io\/v1(alpha|beta)1$/, 'apiserver.k8s.io/v1beta1'),
  kind: text(/^EgressSelectorConfiguration$/, 'EgressSelectorConfiguration'),
  egressSelections: list(
    mapping({
      name: oneOf(['cluster']),
      connection: mapping({
        proxyProtocol: oneOf(['Direct', 'HTTPConnect']),
        transport: optional(
          mapping({
            uds: optional(mapping({ udsName: text(/./, 'the path of a socket') })),
            tcp: optional(
              mapping({
                url: text(/^https?:\/\/[^/]+\/?$/, 'a URL such as https://127.0.0.1:8131'),
                tlsConfig: optional(mapping({ caBundle: file, clientKey: file, clientCert: file })),
              }),
            ),
          }),
          { uds: undefined, tcp: undefined },
        ),
      }),
    }),
    { min: 0, max: 1 },
  ),
});

/**
 * Reads an EgressSelectorConfiguration and returns the dial function that it selects: direct, or through an HTTP
 * CONNECT proxy.
 * @throws OperatingError `INVALID_OPTIONS` if the file is unreadable or invalid.
 */
export async function readEgress(path: string, source: FileSource, https: OutsideHttps): Promise<ClusterDial> {
  const invalid = (message: string): OperatingError => invalidConfiguration(path, message);
  const { egressSelections } = await readConfiguration(path, schema, source);
  const connection = egressSelections[0]?.connection;
  if (!connection || connection.proxyProtocol === 'Direct') return dialDirect;
  const { uds, tcp } = connection.transport;
  if ((uds === undefined) === (tcp === undefined)) {
    throw invalid('HTTPConnect needs a transport: uds or tcp, and not both');
  }
  if (uds) return dialThrough({ socketPath: uds.udsName });
  try {
    return dialThrough(tcpProxy(tcp?.url ?? '', tcp?.tlsConfig, { source, https }));
  } catch (error) {
    throw invalid(errorMessageOf(error));
  }
}

function tcpProxy(
  address: string,
  files: TlsFiles | undefined,
  { source, https }: { source: FileSource; https: OutsideHttps },
): ProxyAddress {
  const url = new URL(address);
  const secure = url.protocol === 'https:';
  const [ca, cert, key] = [files?.caBundle, files?.clientCert, files?.clientKey].map((path) =>
    path ? source.readText(path) : undefined,
  );
  if (!secure && files) throw new Error('tlsConfig is for a URL that begins with https://');
  const secureContext = secure ? https.secureContext({ ca, cert, key }) : undefined;
  return { host: bareHostname(url), port: effectivePort(url), secureContext };
}
