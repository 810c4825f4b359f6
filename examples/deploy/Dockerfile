FROM node:26-slim
WORKDIR /app
ENV NODE_ENV=production PORT=3000 KRON_HOME=/app/data/kron PATH=/app/node_modules/.bin:$PATH

# A new Docker volume inherits the owner of the directory that it's mounted on.
COPY package.json package-lock.json kron.tgz ./
RUN npm ci --omit=dev && install -d -o 1000 -g 1000 data
COPY app.js ./

# Kubernetes can only verify runAsNonRoot for a numeric user.
USER 1000:1000
EXPOSE 3000
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s \
  CMD ["node", "-e", "fetch(`http://127.0.0.1:${process.env.PORT}/readyz`).then(({ ok }) => process.exit(ok ? 0 : 1))"]

# Start Node.js directly, so that it receives SIGTERM.
CMD ["node", "app.js"]
