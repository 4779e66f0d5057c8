# One image for storage nodes and coordinators. Build it at the top of the repository:
#
#   docker build -f deploy/Dockerfile -t holdfast .
#   docker run -v node1:/data holdfast node_server 5001 --host 0.0.0.0 --insecure …
#   docker run -v one:/data holdfast runtime serve --host 0.0.0.0 --insecure …
#
# Others cannot reach a container's localhost, so a process has to listen on 0.0.0.0. It then needs
# a token and TLS, or --insecure (SECURITY.md).
ARG NODE=node:26-bookworm-slim

FROM ${NODE} AS build
WORKDIR /app
COPY package.json package-lock.json .npmrc ./
RUN npm ci --ignore-scripts
COPY tsconfig.json tsconfig.build.json runtime node_server ./
COPY shared shared
COPY storage-node storage-node
COPY coordinator coordinator
RUN npm run build && npm prune --omit=dev && find dist -name "*.map" -delete

FROM ${NODE}
ENV NODE_ENV=production HOLDFAST_SKIP_BUILD=1 PATH=/app:$PATH
WORKDIR /app
COPY --from=build /app/package.json /app/runtime /app/node_server ./
COPY --from=build /app/shared/bootstrap shared/bootstrap
COPY --from=build /app/node_modules node_modules
COPY --from=build /app/dist dist
COPY deploy/healthcheck.mjs deploy/healthcheck.mjs
COPY LICENSE README.md SECURITY.md ./
# The default data directories lie below the working directory.
RUN mkdir /data && chown node:node /data
USER node
WORKDIR /data
VOLUME /data
# A storage node needs HOLDFAST_HEALTHCHECK="5001", its port. For TLS, see healthcheck.mjs.
HEALTHCHECK --interval=10s --timeout=5s --start-period=20s --retries=3 CMD ["node", "/app/deploy/healthcheck.mjs"]
STOPSIGNAL SIGTERM
CMD ["runtime", "serve", "--no-http"]
