/** Configures nginx to run in the foreground, with all its files in one directory. */

/** Returns the arguments that start nginx in `directory` with the configuration in `file`. */
export function nginxArguments(directory: string, file: string): string[] {
  return ["-p", directory, "-e", "stderr", "-c", file];
}

/** Returns a configuration with Debian's defaults, which buffer and compress responses. */
export function nginxConfiguration(port: number, locations: string): string {
  return nginxHttpConfiguration(`server { listen 127.0.0.1:${port}; ${locations} }`);
}

/** Returns a configuration with Debian's defaults, and with `directives` in its `http` block. */
export function nginxHttpConfiguration(directives: string): string {
  return `
    daemon off; master_process off; pid nginx.pid; events {}
    http {
      access_log off; gzip on; sendfile on; tcp_nopush on;
      ${["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((name) => `${name}_temp_path ${name};`).join(" ")}
      ${directives}
    }\n`;
}
