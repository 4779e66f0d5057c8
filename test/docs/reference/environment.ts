// The last section of the reference of the commands. environment.test.ts keeps its table complete.

export const ENVIRONMENT_SECTION = `## Environment variables

| variable | read by | effect |
|---|---|---|
| \`HOLDFAST_CONNECT\` | commands, \`connect\` | The cluster's addresses, as for \`--connect\`. An address that you pass wins. If the working directory or one above it has another cluster, a command that only reads [takes that](operations.md#which-cluster-a-command-uses). \`connect\` and the other commands refuse |
| \`HOLDFAST_TOKEN\` | servers, commands, \`connect\` | The [token](../../SECURITY.md), unless an option gives one. It wins over the token in \`HOLDFAST_SECRETS\`. \`connect\` only takes an [application's token](../applications.md) from it |
| \`HOLDFAST_SECRETS\` | servers, commands, the image's health check | [A directory](../../SECURITY.md#a-directory-of-secrets) with tokens and TLS files. The client library does not read it |
| \`HOLDFAST_SKIP_BUILD\` | \`./runtime\`, \`./node_server\` and the build, in a clone | With \`1\`, they install and build nothing, and use \`dist/\` as it is. The image and the systemd units set it. An installed package never builds |
| \`HOLDFAST_HEALTHCHECK\` | the image's health check | The port to ping, by default \`7401\`. A storage node needs its own, such as \`5001\`. With \`8001 --ready\`, it asks that HTTP port for \`/readyz\` instead |
| \`OPTIONS\` | the [systemd units](../../deploy/README.md#systemd) | Further options for the unit's command, from its \`.env\` file in \`/etc/holdfast\` |
| \`POD_NAME\`, \`NAMESPACE\`, \`ZONE\` | the [Kubernetes manifest](../../deploy/README.md#kubernetes) | A pod's address, and a node's id and zone. The manifest sets them itself |
| \`NODE_OPTIONS\` | Node.js, the import of records | \`--max-old-space-size\` sets the heap, and with it the [memory for clients](limits.md#memory-for-clients) and the largest file that an import can check |
| \`NO_COLOR\` | commands | Any text switches colours off |
| \`TZ\` | commands | The time zone of a time that you type without an offset, as for a restore |
| \`_\` | servers, commands | Your shell sets it. If it names \`nohup\`, and the output goes to a file, the process ignores a hang-up |
| \`npm_command\` | the build | npm sets it. \`npm ci\` and \`npm install\` skip the build if they have not installed the compiler |
| \`ComSpec\`, \`SystemRoot\` | the build, and lookups of host names | Windows sets them. They locate \`cmd.exe\` and the hosts file |

Through Node.js, Holdfast also uses the system's temporary directory (\`TMPDIR\`), and your home directory (\`HOME\`) for a path that begins with \`~\`.
`;
