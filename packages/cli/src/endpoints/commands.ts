/** Defines the `flotilla endpoints` command, with its flags and help text. */
import { type Command, Option } from 'commander';
import type { ProgramContext } from '../terminal/context.ts';
import type { EndpointsFlags } from './endpoints.ts';
import { withNamedChoice } from '../cluster-choice/cluster-flags.ts';

const help = `
The command describes the running local cluster or, on a server, that server's cluster. It ignores $KUBECONFIG.

Variables (the store and the API server have different certificate authorities):
  FLOTILLA_PROTO_DIR                      include directory of the .proto files
  FLOTILLA_{API,STORE}_ENDPOINT           host:port
  FLOTILLA_STORE_ENDPOINTS                host:port of all members, separated by commas
  FLOTILLA_{API,STORE}_SERVER_NAME        the name to expect in the server's certificate
  FLOTILLA_{API,STORE}_CACERT             path of the CA certificate
  FLOTILLA_{API,STORE}_CERT, ..._KEY      paths of the administrator's client certificate and its key

Example:
  eval "$(flotilla endpoints)"
  grpcurl -cacert "$FLOTILLA_API_CACERT" -cert "$FLOTILLA_API_CERT" -key "$FLOTILLA_API_KEY" \\
    "$FLOTILLA_API_ENDPOINT" list

Guide: docs/guides/grpc-clients.md`;

export function defineEndpoints(command: Command, { screen }: ProgramContext): void {
  withNamedChoice(command)
    .addOption(new Option('-o, --output <format>', 'output format').choices(['env', 'json']).default('env'))
    .addHelpText('after', help)
    .action(async (flags: EndpointsFlags) => screen.write((await import('./endpoints.ts')).endpointsText(flags)));
}
