/**
 * Builds the configuration that is shared by the benchmark's nginx pod and the nginx reverse proxy in front of that
 * pod.
 */

/**
 * Returns the config of an nginx that runs as one process in the foreground.
 * @param directory the directory for nginx's temporary files
 * @param servers the `server` and `upstream` blocks
 */
export function nginxConfig(directory: string, servers: string): string {
  const temporaryPaths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
    (kind) => `${kind}_temp_path ${directory}/${kind};`,
  );
  return `daemon off; master_process off; user root; pid ${directory}/nginx.pid; error_log stderr; events {}
    http { access_log off; keepalive_requests 1000000; ${temporaryPaths.join(' ')} ${servers} }`;
}
