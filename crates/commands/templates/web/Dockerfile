# Runs the page, the container and the server functions. README.md has the commands.
FROM node:22-slim
WORKDIR /app
RUN install -d -o node -g node /app /data
USER node
COPY --chown=node:node . .
RUN npm ci --omit=dev
VOLUME /data
EXPOSE 3000
# The page is built at each start, because it depends on the variables. The volume keeps the last one, in case the new container is refused.
ENTRYPOINT ["node", "run.js", "start", "--data", "/data/node", "--www", "/data/www"]
