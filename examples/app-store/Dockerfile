FROM node:22
WORKDIR /app
COPY node_modules/flotilla node_modules/flotilla
COPY app.mjs ./
USER 1000
CMD ["node", "node_modules/flotilla/packages/cli/bin/flotilla.js", "store"]
