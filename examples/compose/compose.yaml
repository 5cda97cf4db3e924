# A guest book: nginx in front of a Node application that is built from source, with PostgreSQL, Redis and a migration.
#   flotilla compose up --wait && curl -d hello localhost:8080
name: guestbook

services:
  proxy:
    image: nginx:1.28
    restart: always
    ports: ['127.0.0.1:${PORT:-8080}:80']
    configs: [{ source: nginx, target: /etc/nginx/nginx.conf }]
    networks: [front]
    depends_on:
      web: { condition: service_healthy }

  web:
    build: web
    restart: always
    environment: &database
      PGHOST: db
      PGUSER: postgres
    secrets: [db_password]
    networks: [front, back]
    healthcheck:
      test: [CMD, node, -e, 'fetch("http://localhost:3000").then(({ ok }) => process.exit(ok ? 0 : 1))']
      interval: 5s
      start_period: 1m
    depends_on:
      migrate: { condition: service_completed_successfully }
      cache: { condition: service_started }
    develop:
      watch: [{ path: web, action: rebuild }]

  migrate:
    build: web
    command: node migrate.js
    environment: *database
    secrets: [db_password]
    networks: [back]
    depends_on:
      db: { condition: service_healthy }

  db:
    image: postgres:17
    restart: always
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    volumes: [db_data:/var/lib/postgresql/data]
    networks: [back]
    healthcheck:
      test: pg_isready --host 127.0.0.1 --username postgres
      interval: 2s
      start_period: 1m

  cache:
    image: redis:8
    restart: always
    networks: [back]

networks:
  front:
  back:
    internal: true

volumes:
  db_data:

secrets:
  db_password:
    file: db_password.txt

configs:
  nginx:
    file: nginx.conf
