// The command with which a node hosts a service. Pure.

/** Without certificates, the client refuses `--https`, so the application must terminate TLS itself. */
export function serveCommand(name: string, ports: string[], hasCertificates: boolean) {
  const numbers = ports.map((port) => /^(?:tcp:)?(\d+)$/.exec(port)?.[1]);
  const serve = `tailscale serve --service=${name}`;
  if (numbers.length === 0 || numbers.includes(undefined)) return `${serve} --tun`;
  const flag = (port?: string) => (port === '80' ? 'http' : port === '443' && hasCertificates ? 'https' : 'tcp');
  return numbers.map((port) => `${serve} --${flag(port)}=${port} 8000`).join('\n');
}
