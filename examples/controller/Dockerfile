FROM node:22
WORKDIR /app
COPY node_modules/flotilla node_modules/flotilla
COPY package.json *.js ./
USER 1000
CMD ["node", "greeter.js"]
