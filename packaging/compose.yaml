# A broker and two of the tutorial's workers; docs/containers.md shows how to use them.
name: workq

services:
  broker:
    image: docker.io/library/rabbitmq:4.3
    # RabbitMQ keeps its data under its host name, so a new name would begin without the tasks.
    hostname: broker
    ports:
      - 127.0.0.1:5672:5672
    volumes:
      - broker:/var/lib/rabbitmq
    restart: unless-stopped

  worker:
    build:
      context: ..
      dockerfile: Containerfile
    # --retry-for waits for the broker. --grace requeues a running task before Docker kills the worker, after ten seconds.
    command: ["work", "--retry-for", "5m", "--grace", "5s"]
    environment:
      - WORKQ_URL=amqp://guest:guest@broker:5672
      - STATE_DIRECTORY=/var/lib/workq
    volumes:
      - state:/var/lib/workq
    depends_on:
      - broker
    deploy:
      replicas: 2
    restart: unless-stopped

volumes:
  broker:
  state:
